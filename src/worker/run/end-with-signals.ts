/**
 * Records the end of a workflow that may have unread signals.
 *
 * `signalOrStart` sends a signal to a running workflow, or starts one if none runs. If it sends the
 * signal just as the handler returns, nobody would ever read it. So the commit that ends the
 * workflow applies only if no such signal has arrived. If one has, and the run has succeeded, the
 * task normally starts again to read it (`broker/enqueue/signal-or-start.ts`). Otherwise the task
 * ends, and is marked as having unread signals.
 */

import { hasListeners, publish } from "../../base/events/events.ts";
import { restartFor } from "../../broker/enqueue/signal-or-start.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { type AttemptEndResult, type EndingCommit, endAttempt } from "../../broker/moves/finish.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import { startKey, unreadKey } from "../../task/keys/signal-keys.ts";
import { readTask } from "../../task/read/task-reader.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { readMissed, readStartSignals, startsAgain } from "../../task/steps/unread-signals.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";
import { type EndingAttempt, endWithNextRun, type StartOverDeps } from "./start-over.ts";

const FINAL_OUTCOMES: readonly Outcome["kind"][] = ["succeeded", "failed", "cancelled"];

/**
 * Whether an outcome needs {@link endWithSignals}: it ends a top-level workflow that was started
 * for a signal, or has waited for one.
 */
export function endsWithSignals({ spec, workflow }: AttemptRun, { kind }: Outcome): boolean {
  if (!spec || spec.parent || !FINAL_OUTCOMES.includes(kind)) return false;
  if (spec.signalsRead !== undefined) return true;
  return workflow !== undefined && [...workflow.steps.values()].some((s) => s.kind === "signal");
}

/**
 * Commits the outcome like `endAttempt`, but a success with an unread signal from `signalOrStart`
 * starts the task again. Returns `undefined` if the attempt no longer holds its task.
 */
export async function endWithSignals(
  deps: StartOverDeps,
  commit: EndingCommit,
  { run, attempt, facts }: EndingAttempt,
  outcome: Outcome,
): Promise<AttemptEndResult | undefined> {
  const { store, runtime, giveUp } = deps;
  const { id } = attempt;
  const read = () => untilAnswered(() => readStartSignals(store, id), runtime, giveUp);
  let signals = await read();
  while (signals.unread === 0) {
    const { revision } = signals;
    // Every `signalOrStart` writes `startKey`, so this guard fails if one comes after the read.
    const unlessSignalled: EndingCommit = (ending) => {
      const guards = [...ending.part.guards, keyUnchanged(startKey(id), revision)];
      return commit({ ...ending, part: { ...ending.part, guards } });
    };
    const ended = await endAttempt(unlessSignalled, attempt, outcome, facts);
    if (ended) return ended;
    signals = await read();
    // No signal has come, so the store refused the commit because the attempt has lost its task.
    if (signals.revision === revision) return undefined;
  }
  if (outcome.kind === "succeeded" && startsAgain(facts.spec as SpecRecord, signals)) {
    const readRestart = () => restartFor(store, facts.spec as SpecRecord, signals);
    const restart = await untilAnswered(readRestart, runtime, giveUp);
    // A cancel request makes the store refuse the restart. But it comes too late for a run that has
    // succeeded. So hide the reads that would show it to `endAttempt`; the task then ends as
    // succeeded below.
    const hidingCancel: EndingCommit = async (ending) => ({ ...(await commit(ending)), reads: [] });
    const restarted = await endWithNextRun(deps, hidingCancel, { run, attempt, facts }, restart);
    if (restarted?.kind === "snoozed") {
      publish("etask:task:restarted", { id, name: (facts.spec as SpecRecord).name, by: "worker" });
    }
    if (restarted) return restarted;
  }
  // The unread signals are removed with the task, so keep it for as long as a failed one.
  const { succeededMs, failedMs } = facts.retention;
  const retention = { succeededMs: Math.max(succeededMs, failedMs), failedMs };
  const also = [...facts.also, put(unreadKey(id), new Uint8Array())];
  return endAttempt(commit, attempt, outcome, { ...facts, retention, also });
}

/** Publishes an event if a workflow has ended with unread signals. Never rejects. */
export async function reportUnread(
  { store }: AttemptRunDeps,
  { attempt }: AttemptRun,
  { kind }: AttemptEndResult,
): Promise<void> {
  if (!FINAL_OUTCOMES.includes(kind) || !hasListeners("etask:task:signals-unread")) return;
  const { id } = attempt;
  try {
    const unread = await readMissed(store, id);
    // A later signal may have started the task again.
    const task = unread.length > 0 ? await readTask(store, id) : undefined;
    if (!task?.state || !isFinal(task.state.state)) return;
    const signals = [...new Set(unread.map(({ name }) => name))];
    publish("etask:task:signals-unread", { id, count: unread.length, signals });
  } catch {
    // The driver reports an outage, and `why` still shows the signals.
  }
}
