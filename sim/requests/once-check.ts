/** Q1: each committed request takes effect exactly once, and no other does. */
import { type Effect, isCommitted, type Journal } from "./journal.ts";
import type { Call } from "./tasks.ts";

/** Judges the events of a journal. */
export function checkOnce(journal: Journal): void {
  journal.events.on("effect", (effect) => {
    const problem = problemWith(effect);
    if (problem) journal.fail("Q1", effect.call, `it has changed ${effect.task} ${problem}`);
  });
  journal.events.on("consume", (call, isDropped) => {
    const [outcome = isDropped ? "dropped" : "no write"] = call.effects.keys();
    journal.count(`requested ${call.op}: ${outcome}`);
    if (call.effects.size > 0 || isDropped || needsNoWrite(journal, call)) return;
    journal.fail("Q1", call, "its request is gone, but has done nothing");
  });
}

/** At the end: a deposit has made a task, unless there was one with its id. */
export function checkDeposits(journal: Journal): void {
  for (const call of journal.calls) {
    if (!isCommitted(call.tx) || !call.isDeposit || call.effects.size > 0) continue;
    if (!needsNoWrite(journal, call)) journal.fail("Q1", call, "its task was never created");
  }
}

function problemWith({ call, kind }: Effect): string | undefined {
  if (!call.tx) return undefined;
  if (!isCommitted(call.tx)) return `although its transaction is ${call.tx.state}`;
  if (call.effects.size > 0) return `after ${[...call.effects.keys()]}, now by ${kind}`;
  return call.isRequest && !call.isConsumed ? "and its request still waits" : undefined;
}

/** Whether the call has found a task that it can join, or that needs no cancel. */
function needsNoWrite(journal: Journal, call: Call): boolean {
  const task = journal.taskOf(call.id);
  const versions = journal.versionsFor(call, task);
  if (call.op === "cancel") return versions.some(({ isOver }) => isOver);
  if (call.op !== "enqueue" || call.name === "debounce") return false;
  if (versions.length > 0) return true;
  // The period of a throttle outlasts its task.
  const hadTask = ({ name, key, effects }: Call) =>
    name === "throttle" &&
    key === call.key &&
    effects.has("input") &&
    !journal.specOf(effects.get("input"));
  return call.name === "throttle" && journal.calls.some(hadTask);
}
