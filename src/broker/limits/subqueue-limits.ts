/**
 * Samples the subqueues of a queue with their limits. It reads only keys if possible, because the
 * values contain the inputs of tasks.
 *
 * The key of a subqueue has the names and keys of its limits, and tasks follow the stored kinds and
 * numbers (`PermitCache.inForce`). Tasks must be read only if a limit is not stored, if it is a
 * budget, or if it has become a rate limit while they wait.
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

/** Reads a queue's subqueues; with `prefersKeys`, only their keys if these tell the limits. */
export async function sampleSubqueues(
  store: Store,
  queue: string,
  prefersKeys = true,
): Promise<LimitedSubqueues> {
  const kinds = await subqueueKinds(store, queue);
  if (kinds.length === 0) return { subqueues: [], complete: true, keysOnly: false };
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

function byValues({ subqueues, complete }: SubqueueSample): LimitedSubqueues {
  const limited = subqueues.map((subqueue) => ({
    ...subqueue,
    limits: limitsIn(subqueue.heads[0]),
  }));
  return { subqueues: limited, complete, keysOnly: false };
}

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

/** Whether the oldest task under a redefined rate limit was enqueued with another kind. */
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

function olderOf(one: Entry, other: Entry): Entry {
  return one.key.slice(-SEQUENCE_LENGTH) <= other.key.slice(-SEQUENCE_LENGTH) ? one : other;
}
