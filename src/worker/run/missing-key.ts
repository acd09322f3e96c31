/**
 * If the codec cannot decode a task's data, the task is paused, and the attempt does not count.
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
  readonly isSpent: boolean;
}

/** Ends the attempt and then throws the error, so that no handler can catch it and carry on. */
export function waitForKey(run: DecodingRun, { runtime }: AttemptRunDeps, error: unknown): never {
  const { name, code, message } = error as DecodeFailedError;
  const delayMs = pauseDelayMs(run.attempt.state, runtime, BACKOFF_MS_MAX);
  run.workflow?.close(true);
  run.leave({ kind: "snoozed", delayMs, pause: "key", pausedBy: { name, code, message } });
  throw error;
}

/** The store of a workflow, whose reads never return encoded data. */
export function storeForSteps(run: DecodingRun, deps: AttemptRunDeps, waits: KeyWaits): PlainStore {
  return decodingStore(deps.store, deps.coder, async (error) => {
    if (run.aborted || !wouldRepeatStep(run)) waitForKey(run, deps, error);
    waits.failed(run.attempt.id);
    await pause(deps.runtime, DECODE_AGAIN_MS, run.signal);
  });
}

/**
 * Whether a step still runs, and would run twice if the attempt ended now. A step that itself waits
 * for the read has to be cut off, unless its task has `atMostOnce`.
 */
function wouldRepeatStep({ workflow, isSpent }: DecodingRun): boolean {
  if (!workflow || workflow.isClosed) return false;
  if (workflow.call) return isSpent;
  const open = [...workflow.open];
  return open.some(({ kind, state }) => kind === "function" && state.is === "working");
}
