/**
 * A workflow that waits for a fix of its code (rule 13), or a task that waits for its encryption
 * key. It is stored like a snooze with an error, so every version can replay, cancel and time it
 * out.
 */
import type { Runtime } from "../../base/async/loop.ts";
import type { TaskFailure } from "../failure.ts";
import { pauseCauseOf } from "../records/current.ts";
import type { StateRecord } from "../records/state-record.ts";

/** The failure of a workflow whose undos no longer wait for its key. It is stored plain. */
export const UNDOS_GIVEN_UP = {
  name: "UndoFailedError",
  code: "UNDO_FAILED",
  message: "Its undos were given up while they waited for a key. With the key, a retry runs them.",
} as const;

const BACKOFF_MS_MIN = 1_000;
/** The longest delay between two replays of a paused workflow. */
export const REPLAY_BACKOFF_MS_MAX = 300_000;
/** While releases differ, tries are this many times as frequent. */
const DEPLOY_SPEEDUP = 10;
/** A divergence is reported as a problem once its pause has lasted this long. */
const DIVERGENCE_GRACE_MS = 300_000;

/** Whether a task is paused and waits to be tried again. */
export function isPaused(state: StateRecord | undefined): boolean {
  const cause = pauseCauseOf(state);
  return cause === "code" || cause === "key";
}

/** Whether a task is paused because a process could not decode it. */
export function waitsForKey(state: StateRecord | undefined): boolean {
  return pauseCauseOf(state) === "key";
}

/** The delay until the next try is about as long as the pause has lasted, so it doubles. */
export function pauseDelayMs(
  state: StateRecord,
  { clock, random }: Runtime,
  msMax: number,
): number {
  const now = clock.now();
  const pausedMs = Math.min(now - (state.pausedAt ?? now), msMax);
  return Math.max(BACKOFF_MS_MIN, Math.ceil(pausedMs * (1 - random.next() / 4)));
}

/** The shorter delay that applies while a worker of another release could take the next try. */
export function deployDelayMs(usualMs: number): number {
  return Math.max(BACKOFF_MS_MIN, Math.ceil(usualMs / DEPLOY_SPEEDUP));
}

/** Whether a pause is normal so far: in a rolling deploy, old code meets new histories. */
export function isRoutinePause(error: TaskFailure | undefined, pausedMs: number): boolean {
  return error?.code === "REPLAY_DIVERGED" && pausedMs < DIVERGENCE_GRACE_MS;
}
