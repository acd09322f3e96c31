/**
 * Records how the program of a command task has ended after it was told to stop, as by a timeout or
 * a cancel (`task/stopped-program.ts`).
 *
 * If the program exits in time, the handler throws its *exit*, and `withProgramExit` adds that to
 * the attempt's outcome. But the outcome may be stored while the program is still running.
 * `keepLateEnd` then adds the exit to the task afterwards, or the result if the program has
 * succeeded after all.
 */

import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { lateExitPart } from "../../broker/moves/late-exit.ts";
import { type Part, put } from "../../store/part.ts";
import { encodingStore } from "../../task/codec/encoding-store.ts";
import { CALLS_AGENT, PROGRAM_STOP } from "../../task/define/internal-members.ts";
import { failureOf, type TaskFailure } from "../../task/failure.ts";
import { attemptKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { attemptWithExit, exitIn, withExit } from "../../task/stopped-program.ts";
import { amendEndedAttempt, keepLateResult } from "./at-most-once.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** How long the write of a late end waits for the store. */
const TIMEOUT_MS = 30_000;

/** Notes the exit of a stopped program, if that is what the handler has thrown. */
export function noteExit(run: AttemptRun, thrown: unknown): void {
  const mayRunProgram = run.task?.[CALLS_AGENT] || run.task?.[PROGRAM_STOP];
  if (mayRunProgram) run.exit = exitIn(failureOf(thrown));
}

/** An outcome with the exit of its attempt's program. */
export function withProgramExit({ exit }: AttemptRun, outcome: Outcome): Outcome {
  if (!exit) return outcome;
  if (outcome.kind === "cancelled") return { ...outcome, exit };
  return "error" in outcome ? { ...outcome, error: withExit(outcome.error, exit) } : outcome;
}

/** Stores the exit or the result of a program whose attempt was recorded without it. */
export async function keepLateEnd(run: AttemptRun, deps: AttemptRunDeps): Promise<void> {
  const { exit, handlerOutcome: outcome, task } = run;
  // Only a local program's result is stored here. An agent stores the result of its method itself.
  const hasResult = outcome?.kind === "succeeded" && task?.[PROGRAM_STOP] !== undefined;
  if (!exit && !hasResult) return;
  // The worker may have stopped meanwhile, which ends `deps.store` and aborts `deps.giveUp`. So use
  // the store that outlasts it, and a timeout of our own.
  const store = encodingStore(deps.lastingStore ?? deps.store, deps.coder);
  const giveUp = new AbortController();
  const cancel = deps.runtime.clock.after(TIMEOUT_MS, () => giveUp.abort());
  const lateDeps = { ...deps, store, giveUp: giveUp.signal };
  try {
    if (hasResult) await keepLateResult(run, outcome.result, lateDeps);
    else if (exit) await keepLateExit(run, exit, lateDeps);
  } finally {
    cancel();
  }
}

async function keepLateExit(run: AttemptRun, exit: TaskFailure, deps: AttemptRunDeps) {
  const { state } = run.attempt;
  const partFor = (task: StoredTask) => exitPart(task, state, exit, deps.runtime.clock.now());
  await amendEndedAttempt(run, deps, partFor);
}

/**
 * The write that adds the exit (`error`) to the task. An attempt after which the task went on has a
 * record of its own, which is amended. If the attempt has ended the task, the exit goes into the
 * progress record. `undefined` if the task has no trace of the attempt any more.
 */
function exitPart(
  task: StoredTask,
  { attempt, worker, attemptAt, takenAt }: StateRecord,
  error: TaskFailure,
  now: number,
): Part | undefined {
  const startedAt = attemptAt || takenAt;
  const attemptRecord = task.attempts.find(
    (each) => each.attempt === attempt && each.worker === worker && each.startedAt === startedAt,
  );
  if (attemptRecord) {
    const amended = encodeRecord(attemptWithExit(attemptRecord, { attempt, error }));
    return { guards: [], writes: [put(attemptKey(task.id, attempt), amended)] };
  }
  const { state } = task;
  const hasEnded = state?.state === "failed" || state?.state === "cancelled";
  const endedWithThisAttempt =
    state?.attempt === attempt && state.worker === worker && state.takenAt === takenAt;
  return hasEnded && endedWithThisAttempt ? lateExitPart(task, error, now) : undefined;
}
