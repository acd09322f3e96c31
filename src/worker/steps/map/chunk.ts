/**
 * Runs a chunk: one task that calls its handler for several inputs of a `ctx.map`, one after
 * another, as if each input had its own task. The outcome of one input is an item, and the list of
 * items is the task's result.
 *
 * A failed input is retried by the task's policy, and a snoozed one runs when its time has come.
 * Both happen in a later attempt; meanwhile the other inputs continue. If an input fails for good,
 * the error is its item. If its error pauses the task's limit, the other inputs wait too.
 *
 * Once the attempt is told to stop, no further input starts. If it has reached its time limit, the
 * remaining inputs run in another attempt. The interrupted input counts as too slow only if it was
 * the attempt's first, and so had the whole time for itself.
 */

import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import { isAgain, isDirective } from "../../../task/define/outcome.ts";
import { resultOf, resultSourceOf } from "../../../task/read/task-payloads.ts";
import type { AttemptSteps } from "../attempt-steps.ts";
import { CANCELLED } from "../engine/loop.ts";
import { notInChunk } from "../engine/misuse.ts";
import { warnIfUnstorable } from "../engine/unstorable.ts";
import { isExhausted } from "../interrupted.ts";
import { cancelTasks } from "../kinds/cancel-tasks.ts";
import { itemOfResult, STORED_SEPARATELY } from "./chunk-items.ts";
import { ChunkProgress, type InputEnd, type Postponement } from "./chunk-progress.ts";
import { expandMapResults } from "./map-results.ts";

/** How an input's call has ended. `error` may also be a directive, such as a snooze. */
type CallEnd = Extract<InputEnd, { is: "finished" }> | { is: "no result"; error: unknown };

/** SIGTERM may have caused an input's error, so its try does not count. */
const INTERRUPTED = { is: "interrupted" } as const;

/**
 * Runs the inputs that have no result yet, and returns the result of the task. If some inputs are
 * left for another attempt, this ends the attempt and never resolves. Each input's handler may use
 * steps with the same names, which `prefix` keeps apart.
 */
export async function runChunk(
  host: AttemptSteps,
  inputs: readonly unknown[],
  callHandler: (input: unknown, prefix: string) => unknown,
): Promise<ChunkProgress["items"] | typeof STORED_SEPARATELY> {
  const { signal } = host.run;
  await host.journal.load();
  const progress = new ChunkProgress(host, inputs.length);
  const { started } = progress;
  let postponement: Postponement | undefined;
  const writes = () => progress.writes();
  const endAttempt = (outcome: Outcome) => {
    host.chunk = { writes, outcomeIfCutShort: (unchanged) => unchanged };
    host.leave(outcome);
    return new Promise<never>(() => {});
  };
  host.chunk = {
    writes,
    outcomeIfCutShort: (outcome) => outcomeIfCutShort(host, progress, outcome),
  };
  for (const [index, input] of inputs.entries()) {
    if (signal.aborted) break;
    if (!progress.isDue(index)) continue;
    if (host.cancel) return endAttempt(CANCELLED);
    started.push(index);
    const call = await runInput(host, () => callHandler(input, `${index}.`));
    const hasResult = call.is === "finished";
    if (host.streams) await host.streams.end(hasResult ? "succeeded" : "failed");
    const workflow = host.endCall();
    const isLimitPaused = !hasResult && (await host.policy.pauseLimitFor(call.error));
    const tries = progress.triesOf(index);
    const end = hasResult ? call : await applyRetryPolicy(host, call.error, tries);
    if (end.is === "interrupted") return endAttempt({ kind: "released" });
    // An aborted input that was not the first runs again as if it had not started.
    if (!hasResult && signal.aborted && started.length > 1) break;
    if (end.is === "postponed") postponement = moreInformative(postponement, end.outcome);
    else if (!hasResult) workflow?.noteFailure(call.error);
    progress.note(index, end);
    // A finished input's open steps are cancelled. Record its item first, so it never runs again.
    const inputSteps = end.is === "finished" && workflow ? [...workflow.steps.keys()] : [];
    const stepsToCancel = inputSteps.filter((key) => host.journal.mayHaveOpenTasks(key));
    const { isFull } = progress;
    if (isFull) await progress.storeItemsSeparately();
    if (isFull || stepsToCancel.length > 0 || progress.isSaveDue) await progress.save();
    if (workflow && stepsToCancel.length > 0) await cancelTasks(workflow, stepsToCancel);
    if (isLimitPaused) break;
  }
  if (!progress.isComplete) {
    // An attempt that starts no input counts against the task, or this could go on forever.
    if (signal.aborted && started.length === 0) throw signal.reason;
    return endAttempt(progress.endWith(signal.aborted ? retryAfterTimeLimit(host) : postponement));
  }
  const isSeparate = progress.isFull || progress.hasSeparateItems;
  if (isSeparate) await progress.storeItemsSeparately();
  host.chunk = undefined;
  // A manual retry repeats only the failed inputs, and needs the record to know them.
  if (progress.hasFailedItems) await progress.save();
  return isSeparate ? STORED_SEPARATELY : progress.items;
}

async function runInput(host: AttemptSteps, callHandler: () => unknown): Promise<CallEnd> {
  try {
    const returned = await callHandler();
    if (host.streams) await host.streams.requireHandled();
    if (host.workflow) await host.workflow.onReturn(isDirective(returned));
    host.workflow?.close(false);
    const value = await expandMapResults(returned);
    if (isAgain(value)) return { is: "no result", error: notInChunk("again()") };
    if (isDirective(value)) return { is: "no result", error: value };
    const source = resultSourceOf(host.spec);
    const copied = resultOf(source, value, host.resultBytesMax, "chunk", "chunks");
    return { is: "finished", item: itemOfResult(copied) };
  } catch (error) {
    // An input that fails does not fail its task, so nothing else logs that.
    warnIfUnstorable(error, `An input of ${host.spec.name}`, host.spec.name);
    return { is: "no result", error: host.workflow?.misuse ?? error };
  }
}

async function applyRetryPolicy(host: AttemptSteps, error: unknown, earlierFailures: number) {
  const verdict = host.options.verdict(error, earlierFailures + 1, undefined);
  if (!isExhausted(verdict)) return inputEndFor(verdict, error);
  const outcome = await host.policy.unlessInterrupted(verdict);
  return outcome.kind === "released" ? INTERRUPTED : inputEndFor(outcome, error);
}

/** What an outcome means for one input. @throws `error` if it concerns the whole attempt. */
function inputEndFor(outcome: Outcome, error: unknown): InputEnd {
  if (outcome.kind === "failed") return { is: "finished", item: { error: outcome.error } };
  if (outcome.kind === "retry" || outcome.kind === "snoozed") return { is: "postponed", outcome };
  throw error;
}

/** Replaces the outcome of an attempt that its time limit ends while the handler still runs. */
function outcomeIfCutShort(host: AttemptSteps, progress: ChunkProgress, outcome: Outcome): Outcome {
  const [first, ...others] = progress.started;
  if (!isTimeLimit(outcome) || first === undefined) return outcome;
  if (others.length === 0 && progress.isDue(first)) {
    const { reason } = host.run.signal;
    const verdict = host.options.verdict(reason, progress.triesOf(first) + 1, undefined);
    progress.note(first, inputEndFor(verdict, reason));
  }
  return progress.endWith(retryAfterTimeLimit(host));
}

/** Whether the attempt has exceeded its time limit, and the task not yet its total one. */
function isTimeLimit(outcome: Outcome): boolean {
  if (outcome.kind === "retry") return outcome.outcome === "timeout";
  return outcome.kind === "failed" && outcome.reason === "timeout";
}

/** Continues in a new attempt. @throws the abort reason if that is no time limit or failure. */
function retryAfterTimeLimit({ run: { signal }, options }: AttemptSteps): Postponement {
  const outcome = options.verdict(signal.reason, 1, undefined);
  if (outcome.kind !== "retry" && outcome.kind !== "failed") throw signal.reason;
  return { kind: "retry", error: outcome.error, delayMs: 0, outcome: "timeout" };
}

/** Picks the outcome that the task shows: a wait for an agent, else a failure, else any other. */
function moreInformative(one: Postponement | undefined, other: Postponement): Postponement {
  const rank = (outcome: Postponement) => (outcome.kind === "retry" ? 1 : outcome.calls ? 2 : 0);
  return one && rank(one) >= rank(other) ? one : other;
}
