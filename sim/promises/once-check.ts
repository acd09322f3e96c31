/** An accepted task exists once, is what its caller asked for, and ends once. */
import {
  callsOf,
  effectOf,
  isTouched,
  possibleValues,
  UNSETTLED_MS,
  valuesIn,
  wasCalled,
} from "./calls.ts";
import { clockExcuse, ROUNDING_MS } from "./faults.ts";
import type { Call, Journal, Limit, Order, Phase, Task } from "./journal.ts";
import type { Excuse } from "./manual.ts";
import { overlaps, timeText, without } from "./spans.ts";
import { isEnd, REVIVALS, startOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** Judges each order and each task. */
export function checkOnce(journal: Journal, verdicts: Verdicts): void {
  for (const order of journal.orders) checkCreation(journal, order, verdicts);
  for (const task of journal.tasks) {
    for (const phase of task.phases.filter(isEnd)) checkEnd(journal, phase, verdicts);
    if (!task.order) continue;
    checkOptions(journal, task, task.order, verdicts);
    if (task.until <= journal.endedAt) checkRemoval(journal, task, verdicts);
  }
}

function checkCreation(journal: Journal, order: Order, verdicts: Verdicts): void {
  const { call, answer, tasks } = order;
  const subject = answer?.id ?? tasks[0]?.id ?? order.name;
  const told = answer ? (answer.created ? "created" : "joined") : (call.code ?? "nothing");
  const named = answer?.created ? tasks : journal.tasks;
  const exists = !answer || named.some(({ id, from }) => id === answer.id && from <= call.until);
  const most = answer?.created || (!answer && call.outcome !== "refused") ? 1 : 0;
  verdicts.expect("once: creation", subject, exists && tasks.length <= most, () => [
    `its enqueue at ${timeText(call.from)} was told ${told}, and has created ${tasks.length} tasks`,
    exists && excuseForMore(journal, order),
  ]);
}

function excuseForMore(journal: Journal, { call, answer, tasks }: Order): Excuse | false {
  // A store error must say that its write may have happened.
  const deniesWrite = call.outcome === "refused" && call.code?.startsWith("STORE_");
  const isInTime = tasks.every(({ from }) => from <= call.until + UNSETTLED_MS);
  const areApart = tasks.every(({ until }, at) => until <= (tasks[at + 1]?.from ?? until));
  if (deniesWrite || !isTouched(journal, call) || !isInTime || !areApart) return false;
  const [first] = tasks as [Task];
  if (tasks.length > 1 || first.until <= call.until) return "removed before the retry";
  if (first.cameLate) return "delayed request";
  return first.id === answer?.id && "lost response";
}

/** The other checks rely on the queue, priority and limits that a task shows. */
function checkOptions(journal: Journal, task: Task, order: Order, verdicts: Verdicts): void {
  const { asked, name, input } = order;
  const expect = (what: string, { from }: Phase, actual: unknown, given: readonly unknown[]) =>
    verdicts.expect("once: options", task.id, given.includes(actual), () => [
      `at ${timeText(from)} its ${what} is ${String(actual).slice(0, 200)}, which nobody gave it`,
    ]);
  const changes = callsOf(journal, "edit", "retry", "signalOrStart").filter(
    (call) => call.subject === task.id && overlaps(effectOf(journal, call), task),
  );
  const joining = journal.orders.filter(
    (other) => asked.claim && other.name === name && other.asked.claim?.key === asked.claim.key,
  );
  const given = (option: "queue" | "priority", phase: Phase) => {
    // Undos have a priority of their own, and an edit of it ends with them.
    const undos = option === "priority" ? task.phases.filter(({ isUndoing }) => isUndoing) : [];
    const meetsUndo = (call: Call) => undos.some((undo) => overlaps(undo, effectOf(journal, call)));
    const isForUndo = (call: Call) =>
      call.method === "edit" &&
      meetsUndo(call) &&
      without(effectOf(journal, call), undos).length === 0;
    const writes = changes.filter((call) => call.options[option] !== undefined && !isForUndo(call));
    const edits = writes.filter(
      (call) => call.method === "edit" && call.from > task.from && !meetsUndo(call),
    );
    const edited = edits.map((call) => [call, call.options[option]] as const);
    return [
      ...valuesIn(possibleValues<unknown>(journal, asked[option], edited), startOf(phase)),
      ...writes.filter((call) => !edits.includes(call)).map(({ options }) => options[option]),
      ...joining
        .filter((other) => other !== order && option === "priority")
        .map((other) => other.asked.priority),
    ];
  };
  const hasOtherInput =
    changes.some(({ options }) => "input" in options) ||
    task.runs.some(({ end }) => end?.is === "again") ||
    ["debounce", "again"].includes(asked.claim?.kind ?? "");
  for (const phase of task.phases.filter(({ state }) => state === "running")) {
    if (asked.queue !== undefined) expect("queue", phase, phase.queue, given("queue", phase));
    if (asked.priority !== undefined && !phase.isUndoing) {
      expect("priority", phase, phase.priority, given("priority", phase));
    }
    if (hasOtherInput) continue;
    for (const run of phase.runs) expect("input", phase, run.input, [input]);
    for (const limit of asked.limits) {
      const shown = phase.limits.find((each) => each.name === limit.name);
      expect("limit", phase, shown && limitText(shown), [limitText(limit)]);
    }
  }
}

function limitText({ name, key, kind, count, perMs, cost }: Limit): string {
  return JSON.stringify({ name, key, kind, count, perMs, cost });
}

/** A workflow may also retry its own child. */
function checkEnd(journal: Journal, end: Phase, verdicts: Verdicts): void {
  const { task, next, state } = end;
  if (!next || next.state === state) {
    verdicts.expect("once: end", task.id, state !== "cancelled" || isWanted(journal, end), () => [
      `it was cancelled at ${timeText(end.from)}, but nobody had asked for that`,
    ]);
    return;
  }
  const sinceCreation = { from: task.from, until: next.from };
  const isAsked =
    wasCalled(journal, task, REVIVALS, task.parent ? sinceCreation : startOf(next)) ||
    wasCalled(journal, task, ["signalOrStart"], sinceCreation);
  verdicts.expect("once: end", task.id, isAsked || hasUndoAbove(next), () => [
    `it had ended as ${state}, and was ${next.state} at ${timeText(next.from)}`,
  ]);
}

/** The undo of a child workflow that has succeeded. */
function hasUndoAbove({ task, isUndoing }: Phase): boolean {
  return task.parent !== undefined && isUndoing;
}

function isWanted(journal: Journal, { task, from }: Phase): boolean {
  // Workflows, schedules and later calls cancel these themselves.
  if (!task.order || task.order.asked.claim?.kind === "replace") return true;
  return wasAskedBy(journal, task, ["cancel", "erase", "agents.forget"], from);
}

function wasAskedBy(journal: Journal, task: Task, methods: readonly string[], at: number): boolean {
  // The id of a call in a transaction is an alias of the task that the call joins.
  const hasAliases = task.order?.asked.claim && journal.calls.some(({ options }) => options.tx);
  if (hasAliases) return callsOf(journal, ...methods).some((call) => call.from <= at);
  return wasCalled(journal, task, methods, { from: task.from, until: at });
}

function checkRemoval(journal: Journal, task: Task, verdicts: Verdicts): void {
  const last = task.phases.at(-1) as Phase;
  const forQueue = (method: string) =>
    callsOf(journal, method).filter(({ subject }) => subject === last.queue);
  const isAsked =
    wasAskedBy(journal, task, ["remove", "erase"], task.until) ||
    (isEnd(last)
      ? forQueue("queues.set").some(({ options, from }) => options.keep && from <= task.until)
      : forQueue("queues.purge").some((call) => overlaps(effectOf(journal, call), last)));
  // The retention counts from when the end was decided, which is before it is stored.
  const decidedAt = task.phases.findLast((phase) => !isEnd(phase))?.from ?? task.from;
  const earlyMs = decidedAt + (task.order?.asked.retentionMs ?? 0) - task.until;
  const isDue = isEnd(last) && earlyMs <= ROUNDING_MS;
  verdicts.expect("once: removal", task.id, isAsked || isDue, () => [
    `it was removed at ${timeText(task.until)}, and ${last.state} since ${timeText(last.from)}`,
    isEnd(last) && clockExcuse(journal, task, earlyMs),
  ]);
}
