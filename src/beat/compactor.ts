/**
 * Compacts the store's history, so that it does not fill up.
 *
 * etcd keeps every change until it is compacted. The leader samples the store's revision every
 * {@link SAMPLE_MS}. Once per `compactionMs` it compacts to the newest revision that is at least
 * `compactionMs` old. A reader or watch that was cut off for less resumes without a gap; one that
 * was away for longer lists again.
 *
 * If more than {@link PRESSURE_SHARE} of the store is used, history may be the cause, and
 * `compactionMs` may be too long for its quota (1,000 tasks a second make 2 to 3 MB of history a
 * second). Then every sample compacts what is older than {@link PRESSURE_KEEP_MS}, until enough is
 * free. That is still three intervals of the Beat's heartbeat, and many times the interval at which
 * readers poll.
 *
 * In an etcd that other programs may use, it compacts only under that pressure, unless `compaction`
 * is set; see `shared-history.ts`.
 *
 * Compacting twice, or to an older revision, changes nothing, so two leaders and an operator's own
 * compaction do not disturb each other. A new leader continues with the sample that was taken at
 * the last compaction, and with its measured age (`handover.ts`). Compaction is not a write and
 * works when the store is out of space. If the store's user may not compact, that is no error:
 * `denied-compaction.ts` checks whether others do.
 */

import { pause } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Revision, Store } from "../store/store.ts";
import { StoreDeniedError } from "../store/store-errors.ts";
import { type OtherKeys, type StoreUpkeep, type StoreUsage, usedShare } from "../store/upkeep.ts";
import { COMPACTION_KEY } from "../task/keys/diagnosis-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { type BeatOptions, type ResolvedBeatOptions, resolveBeatOptions } from "./beat-options.ts";
import { deleteDenial, recordDenial } from "./denied-compaction.ts";
import { type Handover, handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";
import { storeCompactionChoice, warnOfKeptHistory, whyHistoryIsKept } from "./shared-history.ts";

const SAMPLE_MS = 10_000;
const PRESSURE_KEEP_MS = 30_000;
/** Above this share of the quota, history is kept for {@link PRESSURE_KEEP_MS} only. */
const PRESSURE_SHARE = 0.5;
/** With less free space than this, a compaction is done in steps. */
const COPIED_BYTES_MAX = 128 * 1024 ** 2;
const STEPS_MAX = 32;
/** The embedded store trims its own history after five minutes. */
const EMBEDDED_HISTORY_MS = 300_000 + SAMPLE_MS;

/** The store's revision at one moment. */
interface Sample {
  readonly revision: Revision;
  /** Monotonic time. */
  readonly at: number;
}

/** Compacts until `signal` aborts; returns at once if compaction is off or not needed. */
export async function runCompactor(
  beat: BeatDeps & { readonly options: Omit<ResolvedBeatOptions, "leaseTtlMs"> },
  signal: AbortSignal,
): Promise<void> {
  const { store, clock } = beat;
  const { compactionMs, isCompactionSet = false } = beat.options;
  const { upkeep } = store;
  await storeCompactionChoice(store, isCompactionSet);
  if (!upkeep || compactionMs === undefined) return;
  // `COMPACTION_KEY` records that compaction was denied. If the right has been granted since,
  // delete the key now to end the warning. A full store may refuse that, and must still be
  // compacted.
  if (upkeep.mayCompact && (await store.get(COMPACTION_KEY)) && (await upkeep.mayCompact())) {
    await deleteDenial(store).catch(() => {});
  }
  const handover = await handoverOf(beat);
  let samples = inheritedSamples(handover, clock);
  let compactedTo: Revision = 0;
  for (let compactedAt = samples[0]?.at ?? clock.monotonic(); !signal.aborted;) {
    const revision = await currentRevision(store);
    const now = clock.monotonic();
    // `ledMs` is a clock that runs on across leaders, so the next one can tell the sample's age.
    const forNextLeader = { revision, ledMs: handover.ledMs };
    if (samples.length === 0) handover.notes.compactor = forNextLeader;
    samples.push({ revision, at: now });
    const usage = await upkeep.usage();
    const isHalfFull = usage !== undefined && usedShare(usage) > PRESSURE_SHARE;
    const keptMs = isHalfFull ? Math.min(PRESSURE_KEEP_MS, compactionMs) : compactionMs;
    const target = samples.findLast(({ at }) => at <= now - keptMs);
    if (target && (isHalfFull || now - compactedAt >= compactionMs)) {
      const ignoresSharing = isHalfFull || isCompactionSet;
      const reasonToKeep = ignoresSharing ? undefined : await whyHistoryIsKept(store);
      // Before the attempt, so that one which fails is not repeated at each restart of the loop.
      handover.notes.compactor = forNextLeader;
      if (reasonToKeep) await reportKeptHistory(beat, target, reasonToKeep);
      else {
        const steps = revisionsBetween(compactedTo, target.revision, usage);
        await compactTo(beat, upkeep, { ...target, steps }, isHalfFull);
        compactedTo = target.revision;
      }
      compactedAt = now;
      samples = samples.filter(({ at }) => at > target.at);
    }
    // Without a quota the store cannot be half full, so one sample for each compaction is enough.
    const restMs = usage ? 0 : compactedAt + compactionMs - clock.monotonic();
    await pause(beat, Math.max(SAMPLE_MS, restMs), signal);
  }
}

/** The sample that the previous leader has passed on, if it is valid, dated on our own clock. */
function inheritedSamples(handover: Handover, clock: Clock): Sample[] {
  const { revision, ledMs } = handover.notes.compactor ?? {};
  if (!Number.isSafeInteger(revision) || typeof ledMs !== "number") return [];
  const ageMs = handover.ledMs - ledMs;
  return ageMs < 0 ? [] : [{ revision: Number(revision), at: clock.monotonic() - ageMs }];
}

/** How long history is kept at most with these options; `undefined` if etask does not remove it. */
export async function historyMsMax(
  store: Store,
  options?: BeatOptions,
): Promise<number | undefined> {
  if (!store.upkeep) return store.url?.startsWith("embedded:") ? EMBEDDED_HISTORY_MS : undefined;
  const { compactionMs, isCompactionSet } = resolveBeatOptions(options);
  if (compactionMs === undefined || (await store.get(COMPACTION_KEY))) return undefined;
  if (!isCompactionSet && (await whyHistoryIsKept(store))) return undefined;
  return 2 * (compactionMs + SAMPLE_MS);
}

/**
 * The revisions at which a compaction pauses. etcd copies each page from which it removes history,
 * for 1,000 keys at a time, and with large values that can take a small quota to its alarm.
 */
function revisionsBetween(from: Revision, to: Revision, usage: StoreUsage | undefined): Revision[] {
  if (!usage || usedShare(usage) <= PRESSURE_SHARE) return [];
  const freeBytes = Math.max(1, usage.quotaBytes - usage.usedBytes);
  const count = Math.min(STEPS_MAX, to - from, Math.ceil(COPIED_BYTES_MAX / freeBytes));
  const length = Math.max(0, count - 1);
  return Array.from({ length }, (_, step) => from + Math.floor(((step + 1) * (to - from)) / count));
}

/** Compacts to a sample by way of its `steps`, and records whether that was allowed. */
async function compactTo(
  beat: BeatDeps,
  upkeep: StoreUpkeep,
  sample: Sample & { readonly steps: readonly Revision[] },
  isHalfFull: boolean,
): Promise<void> {
  const { revision } = sample;
  try {
    for (const step of [...sample.steps, revision]) await upkeep.compact(step);
  } catch (error) {
    if (error instanceof StoreDeniedError) return recordDenialOf(beat, sample, isHalfFull);
    throw error;
  }
  publish("etask:beat:compacted", { revision });
  await deleteDenial(beat.store);
}

/** Leaves a shared etcd alone, but reports a missing right long before the store is full. */
async function reportKeptHistory(beat: BeatDeps, sample: Sample, why: Exclude<OtherKeys, "none">) {
  const { store } = beat;
  if ((await store.upkeep?.mayCompact?.()) === false) return recordDenialOf(beat, sample, false);
  await deleteDenial(store);
  await warnOfKeptHistory(store, why);
}

/** Records that compacting to `sample` is not allowed, with the sample's wall-clock time. */
function recordDenialOf({ store, clock }: BeatDeps, sample: Sample, isHalfFull: boolean) {
  const { revision, at } = sample;
  const now = clock.now();
  const ageMs = clock.monotonic() - at;
  const milestone = { revision, at: Math.round(now - ageMs) };
  return recordDenial(store, milestone, { now, isHalfFull });
}
