/**
 * A task is *paused* if it cannot go on until a person fixes something. Either it is a workflow
 * whose changed code fails in a replay (rule 13 in `worker/steps/engine/README.md`), or a process
 * could not decode its data, as without the encryption key. A paused task is tried again and again,
 * with growing delays, which this file computes.
 *
 * A pause is stored like a snooze with an error, so every version of etask can replay the task,
 * cancel it and time it out.
 */
import type { Runtime } from "../../base/async/loop.ts";
import type { TaskFailure } from "../failure.ts";
import { pauseCauseOf } from "../records/current.ts";
import type { StateRecord } from "../records/state-record.ts";

/**
 * The failure of a workflow that gave up its undos while they waited for the encryption key. It is
 * stored unencrypted.
 */
export const UNDOS_GIVEN_UP = {
  name: "UndoFailedError",
  code: "UNDO_FAILED",
  message: "Its undos were given up while they waited for a key. With the key, a retry runs them.",
} as const;

const BACKOFF_MS_MIN = 1_000;
/** The longest delay between two replays of a paused workflow. */
export const REPLAY_BACKOFF_MS_MAX = 300_000;
/**
 * The delay after a mistake in the code. The same code would only repeat what it does outside of
 * steps, so the workflow waits for a starting worker or a manual retry instead.
 */
export const MISTAKE_DELAY_MS: number = 365 * 86_400_000;
/** While workers have different releases, tries are this many times as frequent. */
const DEPLOY_SPEEDUP = 10;
/** A replay that does not match its history is reported once its pause has lasted this long. */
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

/**
 * The delay until the next try. It is as long as the pause has lasted so far, so it doubles with
 * each try, up to `msMax`. Jitter shortens it by up to a quarter.
 */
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
  const backoffMs = Math.min(usualMs, REPLAY_BACKOFF_MS_MAX);
  return Math.max(BACKOFF_MS_MIN, Math.ceil(backoffMs / DEPLOY_SPEEDUP));
}

/** Whether a pause is normal so far: in a rolling deploy, old code meets new histories. */
export function isRoutinePause(error: TaskFailure | undefined, pausedMs: number): boolean {
  return error?.code === "REPLAY_DIVERGED" && pausedMs < DIVERGENCE_GRACE_MS;
}
