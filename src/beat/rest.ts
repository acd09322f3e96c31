import { heartbeatOf } from "../coordination/live-watch.ts";
import { ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import type { KeyRange } from "../store/range.ts";
import type { WatchBatch } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import type { BeatDeps } from "./leadership.ts";

const REST_MS_MAX = 86_400_000;

/**
 * Runs one round of a periodic loop. `round` returns for how long another one is needless unless
 * the ranges change, and this waits as long. If watches may lose events, it does not wait.
 */
export async function runAndRest(
  { store, clock }: BeatDeps,
  ranges: readonly [KeyRange, ...KeyRange[]],
  signal: AbortSignal,
  round: () => Promise<number>,
): Promise<void> {
  if (signal.aborted) return;
  const after = store.hasLosslessWatches ? await currentRevision(store) : undefined;
  const ms = Math.min(await round(), REST_MS_MAX);
  if (after === undefined || ms <= 0) return;
  const heartbeats = ranges.map(heartbeatOf);
  const change = ({ events }: WatchBatch) => events.find(({ key }) => !heartbeats.includes(key));
  const wait = { after, signal, limit: { clock, ms } };
  await untilKeys(store, ranges, wait, change).catch(ignoreLostHistory);
}
