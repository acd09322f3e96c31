/**
 * Builds the views of limits that `app.limits.list` and `get` return: their settings, who holds
 * their permits, and how many tasks wait. All reads are bounded, so some numbers are lower bounds.
 *
 * A limit may count separately for each key, such as a customer. Each task that counts against it
 * has a permit in the store. The permit of a rate limit (`starts`) has a start time, and counts for
 * one period. A budget, which is a rate limit with costs, has a record of costs instead.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { storedLimitKey } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { beforeHeartbeat, nameOfKey } from "../../task/keys/keyspace.ts";
import {
  keyOfNamedLimit,
  LIMITS_RANGE,
  limitSettingsKey,
  parsePermitKey,
  permitRange,
  subqueuesWithLimits,
} from "../../task/keys/limit-keys.ts";
import { listNodePermits, type NodePermit } from "../../task/nodes/node-permits.ts";
import type { Page } from "../../task/read/page.ts";
import { readOr } from "../../task/read/task-reader.ts";
import {
  decodeLimit,
  decodePermit,
  type LimitKind,
  type LimitNumber,
  type LimitSettings,
  numberFor,
  type PermitRecord,
} from "../../task/records/limit-record.ts";
import { capacityTimes, readBudgets } from "./budget-view.ts";
import { lentTo } from "./lent-to.ts";
import { readLimit, requireKeyed } from "./limit-settings.ts";
import { listSubqueueSets, sampleSets, setsWithLimit } from "./subqueue-sample.ts";

export { numberText } from "../../task/define/limit-options.ts";
export { nodePermitText } from "../../task/nodes/node-permits.ts";

/** Most keys shown of a limit, and most tasks of each key. */
const KEYS_MAX = 100;
const TASKS_MAX = 10;
/** Most permits of a limit that are read one by one. */
const PERMITS_MAX = 1_000;

/** A limit: its settings, and how much of it is in use. */
export interface LimitView {
  readonly limit: string;
  /** What it counts: see `LimitOptions`. */
  readonly kind: LimitKind;
  /** Its number: in total, or for each key if tasks use it with keys. */
  readonly count: number;
  /** For `starts`: the period in milliseconds. */
  readonly perMs: number | undefined;
  /** Set for `starts` with a `cost`: its numbers and `used` are then sums of costs. */
  readonly budget?: true;
  /** Whether tasks use it with keys. */
  readonly keyed: boolean;
  /** Numbers of single keys that have their own. */
  readonly keys: Readonly<Record<string, LimitNumber>>;
  /** Its pauses: each stops one key, or without a key all tasks. */
  readonly paused: readonly LimitPauseView[];
  /** Permits in use, of all keys; for `starts`, those that still count. */
  readonly used: number;
  /** False if there were too many permits to read; `used` is a lower bound then. */
  readonly usedExact: boolean;
  /** Waiting tasks that have this limit, whatever they wait for. */
  readonly waiting: number;
  /** Revision of the last change of its settings. */
  readonly revision: Revision;
}

/** A pause of a limit. */
export interface LimitPauseView {
  readonly key: string | undefined;
  readonly at: Date;
  /** `undefined` if it lasts until the limit is resumed. */
  readonly until: Date | undefined;
  readonly by: string | undefined;
  readonly reason: string | undefined;
}

/** A limit with the holders of its permits and the tasks that wait for them. */
export interface LimitDetail extends LimitView {
  /** At most 100 keys, those with the most waiting tasks first. */
  readonly perKey: readonly LimitKeyView[];
  /** Whether there are more keys in use. */
  readonly moreKeys: boolean;
  /** The first 100 permits that stay taken because an agent's node still has their task's call. */
  readonly nodes?: readonly NodePermit[];
}

/** One key of a limit, or all of a limit without keys. */
export interface LimitKeyView extends LimitNumber {
  readonly key: string | undefined;
  /** The pause of this key, if it is paused by itself. */
  readonly paused: LimitPauseView | undefined;
  readonly used: number;
  /** The first 10 tasks that hold its permits, by id. */
  readonly tasks: readonly string[];
  readonly waiting: number;
}

/** Lists limits by name, starting after `cursor`. */
export async function viewLimits(
  store: Store,
  now: number,
  { limit, cursor }: { readonly limit: number; readonly cursor?: string | undefined },
): Promise<Page<LimitView>> {
  const start = cursor === undefined ? LIMITS_RANGE.start : afterKey(limitSettingsKey(cursor));
  const { end } = beforeHeartbeat(LIMITS_RANGE);
  const page = await new PageReader(store).range({ start, end }, { limit });
  const waiting = await countWaiting(store);
  const views = await mapConcurrent(page.entries, async (entry) => {
    const stored = readOr(entry, decodeLimit);
    if (!stored || limitsNothing(stored, now)) return [];
    const settings = asShown(stored);
    const name = nameOfKey(entry.key);
    const usage = await readUsage(store, name, settings, now);
    const counts = { ...usage, waiting: waiting.get(name) ?? 0, revision: entry.modRevision };
    return [summaryOf(name, settings, now, counts)];
  });
  const last = page.more ? page.entries.at(-1) : undefined;
  return { items: views.flat(), cursor: last && nameOfKey(last.key), revision: page.revision };
}

/**
 * One limit with the holders of its permits; `undefined` if no app has declared it. With `key`,
 * `perKey` has that key, even if it is idle, followed by the keys that contain it.
 */
export async function viewLimit(
  store: Store,
  name: string,
  now: number,
  key?: string,
): Promise<LimitDetail | undefined> {
  const wanted = key === undefined ? undefined : storedLimitKey("key", key);
  const { settings: stored, revision } = await readLimit(store, name);
  if (!stored) return undefined;
  const settings = asShown(stored);
  if (wanted !== undefined) requireKeyed(name, wanted, settings);
  const { permits, complete: hasAllPermits } = await readPermits(store, name, settings, now);
  const waiting = await readWaitingByKey(store, name);
  const holders = await readHolders(store, name, permits);
  const budgets = settings.budget && (await readBudgets(store, name, settings, now));
  for (const [key, { used }] of budgets?.byKey ?? []) {
    if (used > 0) holders.set(key, { used, tasks: [] });
  }
  // It may not be among the first permits or budgets.
  if (wanted !== undefined) holders.set(wanted, await readKey(store, name, settings, now, wanted));
  const ofPermits = hasAllPermits ? { used: permits.length, usedExact: true } : undefined;
  const { used, usedExact } = budgets || ofPermits || (await readUsage(store, name, settings, now));
  const counts = { used, usedExact, waiting: waiting.total, revision };
  const view = summaryOf(name, settings, now, counts);
  const allKeys = keyViews(settings, view.paused, holders, waiting.byKey);
  const perKey = wanted === undefined ? allKeys : keysContaining(allKeys, keyText(wanted));
  const mayBeAtNodes = !hasAllPermits || permits.some(isHeldForNode);
  const nodePermits = mayBeAtNodes ? await listNodePermits(store) : [];
  const nodes = nodePermits.filter(({ limit }) => limit === name);
  return {
    ...view,
    ...(nodes.length > 0 && { nodes: nodes.slice(0, KEYS_MAX) }),
    perKey: perKey.slice(0, KEYS_MAX),
    moreKeys: perKey.length > KEYS_MAX || !hasAllPermits || !usedExact || !waiting.complete,
  };
}

/**
 * The next time at which a pause ends or a rate limit gets capacity, among the limits that have
 * waiting tasks. The test helpers use it to find what is due next.
 */
export async function nextCapacityAt(store: Store, now: number): Promise<number | undefined> {
  const times = await mapConcurrent([...(await countWaiting(store)).keys()], async (name) => {
    const { settings } = await readLimit(store, name);
    // Without settings, tasks follow their own limit, which may be a budget.
    const mayBeBudget = !settings || settings.budget;
    const budgets = mayBeBudget ? capacityTimes(await readBudgets(store, name, settings, now)) : [];
    if (!settings) return budgets;
    const { permits } = await readPermits(store, name, settings, now);
    const starts = permits.flatMap(({ key, at, perMs = 0 }) =>
      at === undefined ? [] : at + (numberFor(settings, key).perMs ?? perMs),
    );
    const pauses = Object.values(settings.paused ?? {}).flatMap(({ until }) => until ?? []);
    return [...starts, ...budgets, ...pauses].filter((at) => at > now);
  });
  const all = times.flat();
  return all.length === 0 ? undefined : Math.min(...all);
}

/** A limit with a sole key is shown as one without keys that has the number of that key. */
function asShown(settings: LimitSettings): LimitSettings {
  if (settings.soleKey === undefined) return settings;
  const { keyed: _keyed, keys: _keys, ...rest } = settings;
  const { count, perMs } = numberFor(settings, settings.soleKey);
  return { ...rest, count, ...(perMs !== undefined && { perMs }) };
}

/** Whether a limit is only a placeholder: its sole key has no other number, and no pause. */
function limitsNothing(settings: LimitSettings, now: number): boolean {
  if (settings.soleKey === undefined) return false;
  const { count, perMs } = numberFor(settings, settings.soleKey);
  const isPaused = Object.values(settings.paused ?? {}).some(({ until = Infinity }) => until > now);
  return count === settings.count && perMs === settings.perMs && !isPaused;
}

/** The keys that are in use, are paused, or have their own number; the busiest first. */
function keyViews(
  settings: LimitSettings,
  pauses: readonly LimitPauseView[],
  holders: ReadonlyMap<string, Holders>,
  waiting: ReadonlyMap<string, number>,
): LimitKeyView[] {
  const paused = new Map<string, LimitPauseView>();
  for (const pause of pauses) if (pause.key) paused.set(storedLimitKey("key", pause.key), pause);
  const inUse = [...holders.keys(), ...waiting.keys(), ...paused.keys()];
  const keys = new Set([...inUse, ...Object.keys(settings.keys ?? {})]);
  const views = [...keys].map((key) => {
    const { count, perMs } = numberFor(settings, key);
    const { used, tasks } = holders.get(key) ?? { used: 0, tasks: [] };
    return {
      key: key === settings.soleKey ? undefined : shownKey(key),
      count,
      ...(perMs !== undefined && { perMs }),
      paused: paused.get(key),
      used,
      tasks: tasks.toSorted().slice(0, TASKS_MAX),
      waiting: waiting.get(key) ?? 0,
    };
  });
  return views.sort((a, b) => b.waiting - a.waiting || b.used - a.used);
}

/** The keys that contain a text, in upper or lower case. The one that equals it comes first. */
function keysContaining(views: readonly LimitKeyView[], text: string): LimitKeyView[] {
  return views
    .filter(({ key }) => key?.toLowerCase().includes(text.toLowerCase()))
    .sort((a, b) => Number(b.key === text) - Number(a.key === text));
}

/** A stored key as users write it. In the store, "" stands for no key. */
function shownKey(storedKey: string): string | undefined {
  return storedKey === "" ? undefined : keyText(storedKey);
}

function isHeldForNode({ worker }: PermitRecord): boolean {
  return worker === "";
}

/** Counts the tasks that wait with a limit. `byKey` is `complete` if all subqueues were read. */
async function readWaitingByKey(store: Store, name: string) {
  const sets = await setsWithLimit(store, name);
  const counts = await mapConcurrent(sets, ({ queue, names }) =>
    countIn(store, subqueuesWithLimits(queue, names)),
  );
  const { subqueues, complete } = await sampleSets(store, sets, { keysOnly: true });
  const byKey = new Map<string, number>();
  await mapConcurrent(subqueues, async ({ range, heads, hasMore }) => {
    const key = keyOfNamedLimit(range.start, name);
    if (key === undefined) return;
    const count = hasMore ? await countIn(store, range) : heads.length;
    byKey.set(key, (byKey.get(key) ?? 0) + count);
  });
  return { total: counts.reduce((sum, count) => sum + count, 0), byKey, complete };
}

function summaryOf(
  limit: string,
  settings: LimitSettings,
  now: number,
  counts: Pick<LimitView, "used" | "usedExact" | "waiting" | "revision">,
): LimitView {
  const { kind, count, perMs, keyed = false, keys: stored = {}, paused = {} } = settings;
  const keys = Object.fromEntries(
    Object.entries(stored).map(([key, number]) => [keyText(key), number]),
  );
  const pauses = Object.entries(paused).flatMap(([key, { at, until, by, reason }]) => {
    if (until !== undefined && until <= now) return [];
    return {
      key: shownKey(key),
      at: new Date(at),
      until: until === undefined ? undefined : new Date(until),
      by,
      reason,
    };
  });
  const budget = settings.budget && { budget: settings.budget };
  return { limit, kind, count, perMs, ...budget, keyed, keys, paused: pauses, ...counts };
}

/** How much of a limit is in use, over all keys. */
async function readUsage(store: Store, name: string, settings: LimitSettings, now: number) {
  if (settings.budget) {
    const { used, usedExact } = await readBudgets(store, name, settings, now);
    return { used, usedExact };
  }
  const { permits, complete } = await readPermits(store, name, settings, now);
  // The store can count permits without reading them, but not those of a rate limit, some of which
  // have expired.
  if (complete || settings.kind === "starts") return { used: permits.length, usedExact: complete };
  return { used: await countIn(store, permitRange({ name })), usedExact: true };
}

type KeyedPermit = PermitRecord & { readonly key: string };

/** The number of a key's permits that are in use, and the tasks that hold them. */
type Holders = { used: number; readonly tasks: string[] };

async function readHolders(store: Store, name: string, permits: readonly KeyedPermit[]) {
  const byKey = new Map<string, Holders>();
  const holdersOf = (key: string) => {
    const holders = byKey.get(key) ?? { used: 0, tasks: [] };
    byKey.set(key, holders);
    return holders;
  };
  for (const { key } of permits) holdersOf(key).used += 1;
  // A permit that a worker lends to its tasks has no `id`; `lentTo` finds those tasks.
  for (const { key, id } of [...permits, ...(await lentTo(store, name, permits))]) {
    if (id !== undefined) holdersOf(key).tasks.push(id);
  }
  return byKey;
}

/** The holders of one stored key. */
async function readKey(
  store: Store,
  name: string,
  settings: LimitSettings,
  now: number,
  key: string,
): Promise<Holders> {
  if (settings.budget) {
    return { used: (await readBudgets(store, name, settings, now, key)).used, tasks: [] };
  }
  const { permits } = await readPermits(store, name, settings, now, key);
  return (await readHolders(store, name, permits)).get(key) ?? { used: 0, tasks: [] };
}

/** The permits that count now, out of the first 1,000; with `only`, those of one stored key. */
async function readPermits(
  store: Store,
  name: string,
  { kind, budget, perMs: perMsNow }: LimitSettings,
  now: number,
  only?: string,
): Promise<{ readonly permits: readonly KeyedPermit[]; readonly complete: boolean }> {
  const range = permitRange({ name, key: only });
  const { entries, more } = await new PageReader(store).range(range, { limit: PERMITS_MAX });
  const permits = entries.flatMap((entry) => {
    const { key } = parsePermitKey(entry.key) ?? {};
    const permit = readOr(entry, decodePermit);
    if (key === undefined || !permit) return [];
    const { at, perMs = 0 } = permit;
    // A start stops counting after its period, or when the limit is no longer a plain rate limit.
    const isExpired =
      at !== undefined && (kind !== "starts" || budget || at + (perMsNow ?? perMs) <= now);
    return isExpired ? [] : [{ key, ...permit }];
  });
  return { permits, complete: !more };
}

/** Number of waiting tasks that have each limit, by its name. */
async function countWaiting(store: Store): Promise<Map<string, number>> {
  const counts = new Map<string, number>();
  await mapConcurrent(await listSubqueueSets(store), async ({ queue, names }) => {
    const count = await countIn(store, subqueuesWithLimits(queue, names));
    for (const name of names.split("+")) counts.set(name, (counts.get(name) ?? 0) + count);
  });
  return counts;
}
