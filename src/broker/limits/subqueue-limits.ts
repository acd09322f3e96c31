/**
 * Samples the tasks of a queue that wait under limits, and works out the limits of each subqueue. A
 * subqueue has the tasks with the same limits and limit keys (`subqueue-sample.ts`).
 *
 * The values of ready entries contain the tasks' inputs, so only their store keys are read if
 * possible. A store key has the names of the limits and the task's key for each, as in
 * `…/api+mail/{bucket}/acme+acme/…`. The limits' stored settings supply the rest. The values are
 * needed if a limit has no stored settings, if it is a budget (each task has its own cost), or if
 * it has become a rate limit while tasks wait (these keep their old kind).
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { usesSmallSamples } from "../../store/sampling.ts";
import type { Entry, Store } from "../../store/store.ts";
import { limitKeysIn, limitNamesIn } from "../../task/keys/limit-keys.ts";
import { SEQUENCE_LENGTH } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import {
  type LimitRecord,
  type LimitSettings,
  numberFor,
} from "../../task/records/limit-record.ts";
import { readLimit } from "./limit-settings.ts";
import {
  listSubqueueSets,
  type SampledSubqueue,
  type SubqueueSample,
  type SubqueueSet,
  sampleQueue,
  sampleSmall,
} from "./subqueue-sample.ts";

/** A subqueue with the limits that its first task waits for; `undefined` if that is damaged. */
export interface LimitedSubqueue extends SampledSubqueue {
  readonly limits: readonly LimitRecord[] | undefined;
}

/** The subqueues of a queue, as far as they were read. */
interface LimitedSubqueues extends SubqueueSample {
  readonly subqueues: readonly LimitedSubqueue[];
  /** Their entries have no values. */
  readonly keysOnly: boolean;
}

type SettingsByName = ReadonlyMap<string, LimitSettings>;

/** Samples a queue's subqueues. With `mayOmitValues`, reads only store keys if those suffice. */
export async function sampleSubqueues(
  store: Store,
  queue: string,
  mayOmitValues = true,
): Promise<LimitedSubqueues> {
  const sets = await listSubqueueSets(store, queue);
  if (sets.length === 0) return { subqueues: [], complete: true, keysOnly: false };
  // The periodic diagnosis reads only a few subqueues, so it can afford their values.
  if (usesSmallSamples(store)) return withLimitsFromValues(await sampleSmall(store, sets));
  const settings = mayOmitValues ? await readSettings(store, sets) : undefined;
  if (settings) {
    const sample = await sampleQueue(store, queue, sets, { keysOnly: true });
    const subqueues = sample.subqueues.map((subqueue) => ({
      ...subqueue,
      limits: limitsFromStoreKey(subqueue, settings),
    }));
    const areAllKnown = subqueues.every(({ limits }) => limits);
    if (areAllKnown && !(await hasTasksOfOlderKind(store, subqueues, settings))) {
      return { subqueues, complete: sample.complete, keysOnly: true };
    }
  }
  return withLimitsFromValues(await sampleQueue(store, queue, sets, { keysOnly: false }));
}

function withLimitsFromValues({ subqueues, complete }: SubqueueSample): LimitedSubqueues {
  const limited = subqueues.map((subqueue) => ({
    ...subqueue,
    limits: limitsIn(subqueue.heads[0]),
  }));
  return { subqueues: limited, complete, keysOnly: false };
}

/** The limits for which the task of a queue entry still has to wait. */
function limitsIn(entry: Entry | undefined): readonly LimitRecord[] | undefined {
  const ready = entry && readOr(entry, decodeReady);
  return ready && limitsToPass(ready, ready);
}

/** The settings of all these limits; `undefined` if one is missing or a budget. */
async function readSettings(
  store: Store,
  sets: readonly SubqueueSet[],
): Promise<SettingsByName | undefined> {
  const names = new Set(sets.flatMap((set) => set.names.split("+")));
  const found = new Map<string, LimitSettings>();
  await mapConcurrent([...names], async (name) => {
    const { settings } = await readLimit(store, name);
    if (settings && !settings.budget) found.set(name, settings);
  });
  return found.size === names.size ? found : undefined;
}

function limitsFromStoreKey({ range }: SampledSubqueue, stored: SettingsByName) {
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

/** Whether tasks predate their limit's change to a rate limit. Reads each set's oldest task. */
async function hasTasksOfOlderKind(
  store: Store,
  subqueues: readonly LimitedSubqueue[],
  stored: SettingsByName,
): Promise<boolean> {
  const isRedefinedRate = ({ name }: LimitRecord) => {
    const settings = stored.get(name);
    // Settings without a history may have been redefined too.
    const wasNeverRedefined = settings?.declared?.superseded.length === 0;
    return settings?.kind === "starts" && !wasNeverRedefined;
  };
  const doubtful = subqueues.filter(({ limits }) => limits?.some(isRedefinedRate));
  const sets = Map.groupBy(doubtful, ({ range }) => limitNamesIn(range.start) ?? "");
  const found = await mapConcurrent([...sets.values()], async (ofSet) => {
    const oldest = ofSet.flatMap(({ heads }) => heads).reduce(olderOf);
    const limits = limitsIn(await store.get(oldest.key));
    return !limits || limits.some((limit) => isRedefinedRate(limit) && limit.kind !== "starts");
  });
  return found.includes(true);
}

/** The key of an entry ends with a ULID, which sorts by time. */
function olderOf(one: Entry, other: Entry): Entry {
  return one.key.slice(-SEQUENCE_LENGTH) <= other.key.slice(-SEQUENCE_LENGTH) ? one : other;
}
