/**
 * Ends a workflow that may have unread signals. If `signalOrStart` has sent one just before the
 * end, the task starts again for it (`broker/enqueue/signal-or-start.ts`).
 */

import { hasListeners, publish } from "../../base/events/events.ts";
import { restartFor } from "../../broker/enqueue/signal-or-start.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { type Ended, type EndingCommit, endAttempt } from "../../broker/moves/finish.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import { startKey, unreadKey } from "../../task/keys/signal-keys.ts";
import { readTask } from "../../task/read/task-reader.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { readStartSignals, readUnread, startsAgain } from "../../task/steps/unread-signals.ts";
import type { AttemptRun } from "./attempt-run.ts";
import type { AttemptRunDeps } from "./run-deps.ts";
import type { EndingAttempt, StartOverDeps } from "./start-over.ts";
import { endWithNextRun } from "./start-over.ts";

const ENDS: readonly Outcome["kind"][] = ["succeeded", "failed", "cancelled"];

/** Whether an outcome ends a run that was started for a signal, or has waited for one. */
export function endsWithSignals({ spec, workflow }: AttemptRun, { kind }: Outcome): boolean {
  if (!spec || spec.parent || !ENDS.includes(kind)) return false;
  if (spec.signalsRead !== undefined) return true;
  return workflow !== undefined && [...workflow.steps.values()].some((s) => s.kind === "signal");
}

/**
 * Like `endAttempt`, but a success with an unread signal from `signalOrStart` starts the task
 * again.
 */
export async function endWithSignals(
  deps: StartOverDeps,
  commit: EndingCommit,
  { run, attempt, facts }: EndingAttempt,
  outcome: Outcome,
): Promise<Ended | undefined> {
  const { store, runtime, giveUp } = deps;
  const { id } = attempt;
  const read = () => untilAnswered(() => readStartSignals(store, id), runtime, giveUp);
  let signals = await read();
  while (signals.unread === 0) {
    const { revision } = signals;
    const unlessSignalled: EndingCommit = (ending) => {
      const guards = [...ending.part.guards, keyUnchanged(startKey(id), revision)];
      return commit({ ...ending, part: { ...ending.part, guards } });
    };
    const ended = await endAttempt(unlessSignalled, attempt, outcome, facts);
    if (ended) return ended;
    signals = await read();
    if (signals.revision === revision) return undefined;
  }
  if (outcome.kind === "succeeded" && startsAgain(facts.spec as SpecRecord, signals)) {
    const readWay = () => restartFor(store, facts.spec as SpecRecord, signals);
    const way = await untilAnswered(readWay, runtime, giveUp);
    // A cancel refuses this part, but comes too late for a run that has succeeded (rule 8).
    const hidingCancel: EndingCommit = async (ending) => ({ ...(await commit(ending)), reads: [] });
    const restarted = await endWithNextRun(deps, hidingCancel, { run, attempt, facts }, way);
    if (restarted?.kind === "snoozed") {
      publish("etask:task:restarted", { id, name: (facts.spec as SpecRecord).name, by: "worker" });
    }
    if (restarted) return restarted;
  }
  // The signals are removed with the task, so it stays for as long as a failure would.
  const { succeededMs, failedMs } = facts.retention;
  const retention = { succeededMs: Math.max(succeededMs, failedMs), failedMs };
  const also = [...facts.also, put(unreadKey(id), new Uint8Array())];
  return endAttempt(commit, attempt, outcome, { ...facts, retention, also });
}

/**
 * Publishes `etask:task:signals-unread` if a workflow has ended with unread signals. Never rejects.
 */
export async function reportUnread(
  { store }: AttemptRunDeps,
  { attempt }: AttemptRun,
  { kind }: Ended,
): Promise<void> {
  if (!ENDS.includes(kind) || !hasListeners("etask:task:signals-unread")) return;
  const { id } = attempt;
  try {
    const unread = await readUnread(store, id);
    // A later signal may have started the task again.
    const task = unread.length > 0 ? await readTask(store, id) : undefined;
    if (!task?.state || !isFinal(task.state.state)) return;
    const signals = [...new Set(unread.map(({ name }) => name))];
    publish("etask:task:signals-unread", { id, count: unread.length, signals });
  } catch {
    // The driver reports an outage, and `why` still shows the signals.
  }
}
