import { type FollowerSink, follow } from "../coordination/follower.ts";
import type { KeyRange } from "../store/range.ts";
import type { BeatDeps } from "./leadership.ts";

/** Follows a range and acts on what it sees. */
export interface ActingSink extends FollowerSink {
  /** Acts until `signal` aborts; throws what the store throws. */
  run(signal: AbortSignal): Promise<void>;
}

/** Feeds `range` to a sink and runs it, until `signal` aborts or either fails with an error. */
export async function followAndAct(
  { store }: BeatDeps,
  range: KeyRange,
  sink: ActingSink,
  signal: AbortSignal,
): Promise<void> {
  const ended = new AbortController();
  const ends = AbortSignal.any([signal, ended.signal]);
  const end = () => ended.abort();
  await Promise.all([follow(store, range, sink, ends).finally(end), sink.run(ends).finally(end)]);
}
