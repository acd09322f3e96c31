/**
 * Samples the tasks of a queue that wait under limits, for views and diagnosis, and works out which
 * limits each group of them has.
 *
 * Waiting tasks with the same limits and the same limit keys (such as a customer) form a
 * "subqueue". Subqueues whose limits have the same names are of one `SubqueueKind`.
 *
 * The values of the entries contain the tasks' inputs, so only the store keys are read if possible.
 * That is usually enough: the store key has the names and keys of the limits, and the limits'
 * stored settings supply their types and numbers. The values are needed if a limit has no stored
 * settings, if it is a budget (each task has its own cost), or if it has become a rate limit while
 * tasks wait (these keep their old type).
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import { usesSmallSamples } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import { limitKeysIn, limitNamesIn } from "../../task/keys/limit-keys.ts";
import { SEQUENCE_LENGTH } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import {
  type LimitRecord,
  type LimitSettings,
  numberFor,
} from "../../task/records/limit-record.ts";
import { readLimit } from "./limit-settings.ts";
import {
  type SubqueueKind,
  type SubqueueSample,
  type SubqueueSeen,
  sampleFirstSubqueues,
  sampleQueue,
  subqueueKinds,
} from "./subqueue-sample.ts";

/** A subqueue with the limits that its first task waits for; `undefined` if that is damaged. */
export interface LimitedSubqueue extends SubqueueSeen {
  readonly limits: readonly LimitRecord[] | undefined;
}

/** The subqueues of a queue, as far as they were read. */
export interface LimitedSubqueues extends SubqueueSample {
  readonly subqueues: readonly LimitedSubqueue[];
  /** Their entries have no values. */
  readonly keysOnly: boolean;
}

type SettingsByName = ReadonlyMap<string, LimitSettings>;

/**
 * Samples a queue's subqueues. With `prefersKeys`, reads no values if the limits can be told
 * without them.
 */
export async function sampleSubqueues(
  store: Store,
  queue: string,
  prefersKeys = true,
): Promise<LimitedSubqueues> {
  const kinds = await subqueueKinds(store, queue);
  if (kinds.length === 0) return { subqueues: [], complete: true, keysOnly: false };
  // The periodic diagnosis reads only a few subqueues, so it can afford their values.
  if (usesSmallSamples(store)) return byValues(await sampleFirstSubqueues(store, kinds));
  const settings = prefersKeys ? await readSettings(store, kinds) : undefined;
  if (settings) {
    const { subqueues: seen, complete } = await sampleQueue(store, queue, kinds, true);
    const subqueues = seen.map((subqueue) => ({
      ...subqueue,
      limits: limitsByKey(subqueue, settings),
    }));
    const isKnown = subqueues.every(({ limits }) => limits);
    if (isKnown && !(await predatesRate(store, subqueues, settings))) {
      return { subqueues, complete, keysOnly: true };
    }
  }
  return byValues(await sampleQueue(store, queue, kinds, false));
}

/** Takes the limits of each subqueue from the value of its first entry. */
function byValues({ subqueues, complete }: SubqueueSample): LimitedSubqueues {
  const limited = subqueues.map((subqueue) => ({
    ...subqueue,
    limits: limitsIn(subqueue.heads[0]),
  }));
  return { subqueues: limited, complete, keysOnly: false };
}

/** The limits for which the task of a queue entry still has to wait. */
function limitsIn(entry: Entry | undefined): readonly LimitRecord[] | undefined {
  const ready = entry && readOr(entry, decodeReady);
  return ready && openLimits(ready, ready);
}

/** The settings of all these limits; `undefined` if one is missing or a budget. */
async function readSettings(
  store: Store,
  kinds: readonly SubqueueKind[],
): Promise<SettingsByName | undefined> {
  const names = new Set(kinds.flatMap((kind) => kind.names.split("+")));
  const found = new Map<string, LimitSettings>();
  await mapConcurrent([...names], async (name) => {
    const { settings } = await readLimit(store, name);
    if (settings && !settings.budget) found.set(name, settings);
  });
  return found.size === names.size ? found : undefined;
}

/** Takes the limits of a subqueue from its store key, which has their names joined by `+`. */
function limitsByKey({ range }: SubqueueSeen, stored: SettingsByName): LimitRecord[] | undefined {
  const keys = limitKeysIn(range.start);
  const limits: LimitRecord[] = [];
  for (const [at, name] of (limitNamesIn(range.start) ?? "").split("+").entries()) {
    const [key, settings] = [keys?.[at], stored.get(name)];
    if (key === undefined || !settings) return undefined;
    const { count, perMs } = numberFor(settings, key);
    limits.push({ name, kind: settings.kind, count, ...(perMs && { perMs }), ...(key && { key }) });
  }
  return limits;
}

/**
 * Whether some tasks were enqueued before their limit became a rate limit (`starts`). For the rate
 * limits that have replaced another definition, this reads the oldest task of each kind of
 * subqueue.
 */
async function predatesRate(
  store: Store,
  subqueues: readonly LimitedSubqueue[],
  stored: SettingsByName,
): Promise<boolean> {
  const isRedefinedRate = ({ name }: LimitRecord) => {
    const settings = stored.get(name);
    return settings?.kind === "starts" && settings.declared?.superseded.length !== 0;
  };
  const doubtful = subqueues.filter(({ limits }) => limits?.some(isRedefinedRate));
  const kinds = groupBy(doubtful, ({ range }) => limitNamesIn(range.start) ?? "");
  const found = await mapConcurrent([...kinds.values()], async (own) => {
    const oldest = own.flatMap(({ heads }) => heads).reduce(olderOf);
    const limits = limitsIn(await store.get(oldest.key));
    return !limits || limits.some((limit) => isRedefinedRate(limit) && limit.kind !== "starts");
  });
  return found.includes(true);
}

/** The key of an entry ends with a ULID, which sorts by time. */
function olderOf(one: Entry, other: Entry): Entry {
  return one.key.slice(-SEQUENCE_LENGTH) <= other.key.slice(-SEQUENCE_LENGTH) ? one : other;
}
