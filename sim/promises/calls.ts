/** What the calls of users may have changed, and when. */
import { faultsOf } from "./faults.ts";
import type { Call, Journal, Task } from "./journal.ts";
import { NEVER, overlaps, type Span } from "./spans.ts";

/** How long a request may be on its way or be repeated. */
export const UNSETTLED_MS = 30_000;

/** The last request of a process that dies may arrive this much later, without any fault. */
const IN_FLIGHT_MS = 10;

/** A value that a setting may have had during a span. */
export interface Possible<Value> extends Span {
  readonly value: Value;
}

/** Whether a fault has touched a call, so that it may have been sent more than once. */
export function isTouched(journal: Journal, call: Call): boolean {
  return faultsOf(journal, [call.process]).some((fault) => overlaps(fault, call));
}

/** When a call may have taken effect. A transaction does so at any time after its commit. */
export function effectOf(journal: Journal, call: Call): Span {
  if (call.options.tx) return { from: call.from, until: NEVER };
  const until = Math.min(call.until, call.process.until + IN_FLIGHT_MS);
  return { from: call.from, until: isTouched(journal, call) ? until + UNSETTLED_MS : until };
}

/** The calls of these methods that may have had an effect. */
export function callsOf(journal: Journal, ...methods: readonly string[]): Call[] {
  return journal.calls.filter(
    (call) =>
      methods.includes(call.method) && (call.outcome !== "refused" || isTouched(journal, call)),
  );
}

/** Whether one of these methods may have been applied to the task's workflow during a span. */
export function wasCalled(journal: Journal, task: Task, methods: readonly string[], span: Span) {
  const rootOf = (id: string) => id.split("/")[0];
  return callsOf(journal, ...methods).some(
    (call) =>
      rootOf(call.subject ?? task.id) === rootOf(task.id) &&
      overlaps(effectOf(journal, call), span),
  );
}

/** A value is possible from its call on, until a later call has certainly replaced it. */
export function possibleValues<Value>(
  journal: Journal,
  initial: Value,
  writes: readonly (readonly [Call, Value])[],
): Possible<Value>[] {
  const replacedAfter = (at: number) => {
    const later = writes.filter(([{ outcome, from }]) => outcome === "done" && from >= at);
    return Math.min(...later.map(([{ until }]) => until));
  };
  const written = writes.map(([call, value]) => {
    const { from, until } = effectOf(journal, call);
    return { value, from, until: replacedAfter(until) };
  });
  return [{ value: initial, from: 0, until: replacedAfter(0) }, ...written];
}

/** The values that are possible at some time of a span. */
export function valuesIn<Value>(possible: readonly Possible<Value>[], span: Span): Value[] {
  return possible.filter((each) => overlaps(each, span)).map(({ value }) => value);
}
