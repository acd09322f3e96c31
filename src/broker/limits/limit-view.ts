/**
 * Builds the views of limits that `app.limits.list` and `get` return: their settings, who holds
 * their permits, and how many tasks wait. All reads are bounded, so some numbers are lower bounds.
 *
 * A limit may count separately for each "key", such as a customer; internally "" stands for no key.
 * Each task that counts against a limit has a permit in the store. The permit of a rate limit
 * (`starts`) has a start time, and counts for one period. A budget, which is a rate limit with
 * costs, has a record of costs in place of permits. Waiting tasks with the same limits and keys
 * form a "subqueue", and a `SubqueueKind` is all subqueues of one queue whose limits have the same
 * names.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, countIn } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { storedLimitKey } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { beforeHeartbeat, nameOfKey } from "../../task/keys/keyspace.ts";
import {
  LIMITS_RANGE,
  limitKey,
  limitKeyIn,
  parsePermitKey,
  permitRange,
  subqueuesOf,
} from "../../task/keys/limit-keys.ts";
import { listNodePermits, type NodePermit } from "../../task/nodes/node-permits.ts";
import type { Page } from "../../task/read/page.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeLimit, decodePermit } from "../../task/records/decode-limit.ts";
import {
  type LimitKind,
  type LimitNumber,
  type LimitSettings,
  numberFor,
  type PermitRecord,
} from "../../task/records/limit-record.ts";
import { capacityTimes, readBudgets } from "./budget-view.ts";
import { lentTo } from "./lent-to.ts";
import { readLimit, type StoredLimit } from "./limit-settings.ts";
import { type SubqueueKind, sampleKinds, subqueueKinds } from "./subqueue-sample.ts";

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
  const start = cursor === undefined ? LIMITS_RANGE.start : afterKey(limitKey(cursor));
  const { end } = beforeHeartbeat(LIMITS_RANGE);
  const page = await new PageReader(store).range({ start, end }, { limit });
  const waiting = await countWaiting(store);
  const views = await mapConcurrent(page.entries, async (entry) => {
    const settings = readOr(entry, decodeLimit);
    if (!settings) return [];
    const name = nameOfKey(entry.key);
    const used = await usedOf(store, name, settings, now);
    const stored = { settings, revision: entry.modRevision };
    return [viewOf(name, stored, now, { ...used, waiting: waiting.get(name) ?? 0 })];
  });
  const last = page.more ? page.entries.at(-1) : undefined;
  return { items: views.flat(), cursor: last && nameOfKey(last.key), revision: page.revision };
}

/** One limit with the holders of its permits; `undefined` if no app has declared it. */
export async function viewLimit(
  store: Store,
  name: string,
  now: number,
): Promise<LimitDetail | undefined> {
  const { settings, revision } = await readLimit(store, name);
  return settings && viewDetail(store, name, { settings, revision }, now);
}

/**
 * The next time at which a pause ends or a rate limit gets capacity, among the limits that have
 * waiting tasks. The test helpers use it to find what is due next.
 */
export async function nextCapacityAt(store: Store, now: number): Promise<number | undefined> {
  const times = await mapConcurrent([...(await countWaiting(store)).keys()], async (name) => {
    const { settings } = await readLimit(store, name);
    const budgets =
      !settings || settings.budget
        ? capacityTimes(await readBudgets(store, name, settings, now))
        : [];
    if (!settings) return budgets;
    const { permits } = await permitsOf(store, name, settings, now);
    const starts = permits.map(({ key, at, perMs = 0 }) => {
      const number = numberFor(settings, key);
      return at === undefined ? undefined : at + (number.perMs ?? perMs);
    });
    const pauses = Object.values(settings.paused ?? {}).map(({ until }) => until);
    return [...starts, ...budgets, ...pauses].filter(
      (at) => at !== undefined && at > now,
    ) as number[];
  });
  const all = times.flat();
  return all.length === 0 ? undefined : Math.min(...all);
}

/** Reads the usage and the waiting tasks of a limit, in total and for each key. */
async function viewDetail(
  store: Store,
  name: string,
  stored: StoredLimit & { readonly settings: LimitSettings },
  now: number,
): Promise<LimitDetail> {
  const { settings } = stored;
  const { keys = {} } = settings;
  const { permits, complete } = await permitsOf(store, name, settings, now);
  const kinds = (await subqueueKinds(store)).filter(({ names }) => names.split("+").includes(name));
  const counts = await mapConcurrent(kinds, ({ queue, names }) =>
    countIn(store, subqueuesOf(queue, names)),
  );
  const subqueues = await waitingByKey(store, name, kinds);
  const holders = await holdersOf(store, name, permits);
  const budgets = settings.budget && (await readBudgets(store, name, settings, now));
  for (const [key, { used }] of budgets?.byKey ?? []) {
    if (used > 0) holders.set(key, { used, tasks: [] });
  }
  // The total usage. If not all permits were read, `usedOf` counts them.
  const count = budgets
    ? { used: budgets.used, usedExact: budgets.usedExact }
    : complete
      ? { used: permits.length, usedExact: true }
      : await usedOf(store, name, settings, now);
  const waiting = counts.reduce((sum, each) => sum + each, 0);
  const view = viewOf(name, stored, now, { ...count, waiting });
  const paused = new Map(
    view.paused.flatMap((pause) =>
      pause.key ? [[storedLimitKey("key", pause.key), pause] as const] : [],
    ),
  );
  const keysToShow = [holders, subqueues.waiting, paused].flatMap((each) => [...each.keys()]);
  const perKey = [...new Set([...keysToShow, ...Object.keys(keys)])].map((key): LimitKeyView => {
    const { count, perMs } = numberFor(settings, key);
    const { used, tasks } = holders.get(key) ?? { used: 0, tasks: [] };
    return {
      key: key === "" ? undefined : keyText(key),
      count,
      ...(perMs !== undefined && { perMs }),
      paused: paused.get(key),
      used,
      tasks: tasks.toSorted().slice(0, TASKS_MAX),
      waiting: subqueues.waiting.get(key) ?? 0,
    };
  });
  const busiestFirst = perKey.sort((a, b) => b.waiting - a.waiting || b.used - a.used);
  // A permit that stays taken for a node has an empty `worker`.
  const mayBeAtNodes = !complete || permits.some(({ worker }) => worker === "");
  const nodes = mayBeAtNodes
    ? (await listNodePermits(store)).filter(({ limit }) => limit === name)
    : [];
  return {
    ...view,
    ...(nodes.length > 0 && { nodes: nodes.slice(0, KEYS_MAX) }),
    perKey: busiestFirst.slice(0, KEYS_MAX),
    moreKeys:
      busiestFirst.length > KEYS_MAX || !complete || !count.usedExact || !subqueues.complete,
  };
}

/** Number of tasks that wait for each key of a limit, as far as its subqueues were read. */
async function waitingByKey(
  store: Store,
  name: string,
  kinds: readonly SubqueueKind[],
): Promise<{ readonly waiting: ReadonlyMap<string, number>; readonly complete: boolean }> {
  const { subqueues, complete } = await sampleKinds(store, kinds, true);
  const waiting = new Map<string, number>();
  await mapConcurrent(subqueues, async ({ range, heads, long }) => {
    const key = limitKeyIn(range.start, name);
    if (key === undefined) return;
    // `heads` are the tasks that the sample has read; a `long` subqueue may have more.
    const count = long ? await countIn(store, range) : heads.length;
    waiting.set(key, (waiting.get(key) ?? 0) + count);
  });
  return { waiting, complete };
}

function viewOf(
  limit: string,
  { settings, revision }: StoredLimit & { readonly settings: LimitSettings },
  now: number,
  counts: Pick<LimitView, "used" | "usedExact" | "waiting">,
): LimitView {
  const { kind, count, perMs, keyed = false, keys: stored = {}, paused = {} } = settings;
  const keys = Object.fromEntries(
    Object.entries(stored).map(([key, number]) => [keyText(key), number]),
  );
  const pauses = Object.entries(paused).flatMap(([key, { at, until, by, reason }]) => {
    if (until !== undefined && until <= now) return [];
    return {
      key: key === "" ? undefined : keyText(key),
      at: new Date(at),
      until: until === undefined ? undefined : new Date(until),
      by,
      reason,
    };
  });
  const budget = settings.budget && { budget: settings.budget };
  return { limit, kind, count, perMs, ...budget, keyed, keys, paused: pauses, ...counts, revision };
}

type Used = Pick<LimitView, "used" | "usedExact">;

/** How much of a limit is in use, over all keys. */
async function usedOf(
  store: Store,
  name: string,
  settings: LimitSettings,
  now: number,
): Promise<Used> {
  if (settings.budget) {
    const { used, usedExact } = await readBudgets(store, name, settings, now);
    return { used, usedExact };
  }
  const { permits, complete } = await permitsOf(store, name, settings, now);
  // The store can count permits without reading them, but not those of a rate limit, some of which
  // have expired.
  if (complete || settings.kind === "starts") return { used: permits.length, usedExact: complete };
  return { used: await countIn(store, permitRange({ name })), usedExact: true };
}

/** A permit, with the key of the limit to which it belongs. */
type PermitSeen = PermitRecord & { readonly key: string };

/** The number of permits in use and the tasks that hold them, by key. */
async function holdersOf(
  store: Store,
  name: string,
  permits: readonly PermitSeen[],
): Promise<Map<string, { readonly used: number; readonly tasks: readonly string[] }>> {
  const holders = new Map<string, { used: number; readonly tasks: string[] }>();
  const holdersOfKey = (key: string) => {
    const known = holders.get(key) ?? { used: 0, tasks: [] };
    holders.set(key, known);
    return known;
  };
  for (const { key } of permits) holdersOfKey(key).used += 1;
  // A permit that a worker lends to its tasks has no `id`; `lentTo` finds those tasks.
  for (const { key, id } of [...permits, ...(await lentTo(store, name, permits))]) {
    if (id !== undefined) holdersOfKey(key).tasks.push(id);
  }
  return holders;
}

/** The permits that count now, out of the first 1,000. */
async function permitsOf(
  store: Store,
  name: string,
  { kind, budget, perMs: perMsNow }: LimitSettings,
  now: number,
): Promise<{
  readonly permits: readonly PermitSeen[];
  readonly complete: boolean;
}> {
  const range = permitRange({ name });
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
  await mapConcurrent(await subqueueKinds(store), async ({ queue, names }) => {
    const count = await countIn(store, subqueuesOf(queue, names));
    for (const name of names.split("+")) counts.set(name, (counts.get(name) ?? 0) + count);
  });
  return counts;
}
