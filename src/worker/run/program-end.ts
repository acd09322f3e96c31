/**
 * A command task runs a program, which may take a while to exit when it is told to stop
 * (`task/stopped-program.ts`). This file records that exit: with the attempt's outcome, or later.
 */
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { lateExitPart } from "../../broker/moves/late-exit.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { type Part, put } from "../../store/part.ts";
import { changeTask, taskAsRead } from "../../task/changes/change.ts";
import { encodingStore } from "../../task/codec/encoding-store.ts";
import { failureOf, type TaskFailure } from "../../task/failure.ts";
import { attemptKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { encodeRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { attemptWithExit, exitIn, withExit } from "../../task/stopped-program.ts";
import { keepLateResult, requireAttemptOver } from "./at-most-once.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** How long the write of a late end waits for the store. */
const TIMEOUT_MS = 30_000;

/** Notes the exit of a stopped program, if that is what the handler has thrown. */
export function noteExit(run: AttemptRun, thrown: unknown): void {
  const mayRunProgram = run.task?.callsAgent || run.task?.programStop;
  if (mayRunProgram) run.exit = exitIn(failureOf(thrown));
}

/** An outcome with the exit of its attempt's program. */
export function withProgramExit({ exit }: AttemptRun, outcome: Outcome): Outcome {
  if (!exit) return outcome;
  if (outcome.kind === "cancelled") return { ...outcome, exit };
  return "error" in outcome ? { ...outcome, error: withExit(outcome.error, exit) } : outcome;
}

/** Keeps the exit or the result of a program whose attempt was recorded without it. */
export async function keepLateEnd(run: AttemptRun, deps: AttemptRunDeps): Promise<void> {
  const { exit, handlerOutcome: outcome, task } = run;
  // An agent stores the result of its method itself.
  const hasResult = outcome?.kind === "succeeded" && task?.programStop !== undefined;
  if (!exit && !hasResult) return;
  // The worker may have stopped meanwhile, so neither its store nor its `giveUp` will do.
  const store = encodingStore(deps.lastingStore ?? deps.store, deps.coder);
  const giveUp = new AbortController();
  const cancel = deps.runtime.clock.after(TIMEOUT_MS, () => giveUp.abort());
  const lasting = { ...deps, store, giveUp: giveUp.signal };
  try {
    if (hasResult) await keepLateResult(run, outcome.result, lasting);
    else if (exit) await keepLateExit(run, exit, lasting);
  } finally {
    cancel();
  }
}

async function keepLateExit(run: AttemptRun, exit: TaskFailure, deps: AttemptRunDeps) {
  const { store, runtime, giveUp } = deps;
  const { id, state: own } = run.attempt;
  const decide = (task: StoredTask) => {
    requireAttemptOver(run.attempt, task);
    const part = exitPart(task, own, exit, runtime.clock.now());
    if (!part) return { answer: undefined };
    return { part: { ...part, guards: [...taskAsRead(task), ...part.guards] }, answer: undefined };
  };
  await untilAnswered(() => changeTask(store, id, decide), runtime, giveUp);
}

function exitPart(
  task: StoredTask,
  { attempt, worker, attemptAt, takenAt }: StateRecord,
  error: TaskFailure,
  now: number,
): Part | undefined {
  const startedAt = attemptAt || takenAt;
  const record = task.attempts.find(
    (each) => each.attempt === attempt && each.worker === worker && each.startedAt === startedAt,
  );
  if (record) {
    const amended = encodeRecord(attemptWithExit(record, { attempt, error }));
    return { guards: [], writes: [put(attemptKey(task.id, attempt), amended)] };
  }
  const { state } = task;
  const hasEnded = state?.state === "failed" || state?.state === "cancelled";
  const isOwn = state?.attempt === attempt && state.worker === worker && state.takenAt === takenAt;
  return hasEnded && isOwn ? lateExitPart(task, error, now) : undefined;
}
