/**
 * Handles data that the app's codec cannot decode, as when an encryption key is missing. The task
 * is paused for a growing delay, and the attempt does not count.
 *
 * The worker cannot tell a missing key from a key service that is down, or know what other workers
 * can decode. So the task is tried again, by another worker if there is one, for as long as it
 * takes.
 */

import { pause } from "../../base/async/loop.ts";
import type { PlainStore } from "../../store/views.ts";
import type { DecodeFailedError } from "../../task/codec/codec.ts";
import { decodingStore } from "../../task/codec/decoding-store.ts";
import { pauseDelayMs } from "../../task/steps/paused.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import type { StepsRun } from "../steps/steps-run.ts";
import type { KeyWaits } from "./key-waits.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

const BACKOFF_MS_MAX = 30_000;
const DECODE_AGAIN_MS = 500;

/** The members of an attempt that pausing it needs. */
export interface DecodingRun extends Pick<StepsRun, "attempt" | "signal" | "aborted" | "leave"> {
  readonly workflow: Workflow | undefined;
  /** The task has `atMostOnce` and has begun, so it must not begin again. */
  readonly mustNotRepeat: boolean;
}

/**
 * Pauses the task because of the codec's `error`. It ends the attempt before it throws the error,
 * so that a handler which catches it cannot carry on.
 */
export function waitForKey(run: DecodingRun, { runtime }: AttemptRunDeps, error: unknown): never {
  const { name, code, message } = error as DecodeFailedError;
  const delayMs = pauseDelayMs(run.attempt.state, runtime, BACKOFF_MS_MAX);
  run.workflow?.close(true);
  run.leave({ kind: "snoozed", delayMs, pause: "key", pausedBy: { name, code, message } });
  throw error;
}

/**
 * The view of the store that a workflow reads, which decodes every record. If decoding fails, the
 * task is normally paused. But if that would interrupt a running step, the read is repeated after a
 * short wait instead, and `waits` reports the task if that goes on.
 */
export function storeForSteps(run: DecodingRun, deps: AttemptRunDeps, waits: KeyWaits): PlainStore {
  return decodingStore(deps.store, deps.coder, async (error) => {
    if (run.aborted || !wouldRepeatStep(run)) waitForKey(run, deps, error);
    waits.failed(run.attempt.id);
    await pause(deps.runtime, DECODE_AGAIN_MS, run.signal);
  });
}

/** Whether a `ctx.step` is running that should not be interrupted, because it would run twice. */
function wouldRepeatStep({ workflow, mustNotRepeat }: DecodingRun): boolean {
  if (!workflow || workflow.isClosed) return false;
  // The read comes from inside a step, which waits for it. Interrupt that step, unless its task has
  // `atMostOnce`.
  if (workflow.currentTry) return mustNotRepeat;
  const open = [...workflow.open];
  return open.some(({ kind, state }) => kind === "function" && state.is === "working");
}
