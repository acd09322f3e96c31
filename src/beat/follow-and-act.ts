/**
 * The shared shape of the Beat's loops that react to a range of keys. Two activities run side by
 * side: `follow` lists the range and then watches it, passing what it sees to a sink (`reset` and
 * `apply`), while the sink's `run` does the resulting asynchronous work.
 */

import { type FollowerSink, follow } from "../coordination/follower.ts";
import type { KeyRange } from "../store/range.ts";
import type { BeatDeps } from "./leadership.ts";

/** Receives the contents and changes of a range, and acts on them in a loop of its own. */
export interface ActingSink extends FollowerSink {
  /** Acts until `signal` aborts; throws what the store throws. */
  run(signal: AbortSignal): Promise<void>;
}

/** Feeds `range` to the sink and runs it, until `signal` aborts or either ends or fails. */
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
