/** A signal arrives once, in the order in which it was stored, and after any earlier date. */
import { callsOf, effectOf, wasCalled } from "./calls.ts";
import { clockExcuse, ROUNDING_MS } from "./faults.ts";
import type { Call, Journal, Step, Task } from "./journal.ts";
import { overlaps, timeText } from "./spans.ts";
import { firstEndOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** These may forget what a workflow has received. */
const CHANGES = ["retry", "retryMany", "resolve", "edit"];

/** One `ctx.waitFor`, through all replays. */
interface SignalWait {
  readonly first: Step;
  /** The first request that has got a signal, or has timed out. */
  readonly ended: Step | undefined;
}

/** Judges the waits of each workflow. The tasks of all worlds have one kind of signal each. */
export function checkSignals(journal: Journal, verdicts: Verdicts): void {
  if (journal.hasEvents) return;
  const calls = callsOf(journal, "signal", "ask", "signalOrStart");
  for (const task of journal.tasks) {
    const steps = task.runs.flatMap((run) => run.steps).filter(({ kind }) => kind === "waitFor");
    const waits = [...Map.groupBy(steps, ({ round, name }) => `${round} ${name}`).values()].map(
      (its) => ({ first: its[0] as Step, ended: its.find(({ result }) => result !== undefined) }),
    );
    const sent = calls.filter(({ subject }) => subject === task.id);
    checkOnce(journal, task, waits, sent, verdicts);
    checkArrival(journal, task, waits, sent, verdicts);
    checkDates(journal, task, waits, sent, verdicts);
  }
}

function checkOnce(
  journal: Journal,
  task: Task,
  waits: readonly SignalWait[],
  sent: readonly Call[],
  verdicts: Verdicts,
): void {
  const received = waits.flatMap(({ ended }) =>
    ended?.result === "undefined" ? [] : (ended ?? []),
  );
  // Calls with one id are one signal.
  const idOf = (call: Call) => String(call.options.id ?? sent.indexOf(call));
  const idsOf = ({ result }: Step) =>
    new Set(sent.filter(({ options }) => options.value === result).map(idOf));
  for (const steps of Map.groupBy(received, (step) => [...idsOf(step)].join()).values()) {
    const [step] = steps as [Step];
    const { size } = idsOf(step);
    verdicts.expect("signals: once", task.id, steps.length <= size, () => [
      `it has received ${step.result} ${steps.length} times, which was sent ${size} times`,
      size > 0 && wasCalled(journal, task, CHANGES, task) && "manual change",
    ]);
  }
}

/** No wait times out, or gets a later signal, while an accepted one is unread. */
function checkArrival(
  journal: Journal,
  task: Task,
  waits: readonly SignalWait[],
  sent: readonly Call[],
  verdicts: Verdicts,
): void {
  const accepted = sent.filter((call) => {
    const hasTwin = sent.some(
      (other) => other !== call && call.options.id && other.options.id === call.options.id,
    );
    return call.outcome === "done" && !hasTwin && call.from >= task.from;
  });
  for (const { first, ended } of waits) {
    if (!ended || ended.until > firstEndOf(task)) continue;
    const earlier = waits.filter((other) => other.first.from <= ended.until);
    // A wait that has lost a race may have taken a signal unseen.
    if (earlier.some((other) => !other.ended)) continue;
    if (ended.result === "undefined" && mayHaveLostRace(ended)) continue;
    const source = sent.find(({ options }) => options.value === ended.result);
    const closesAt = source?.from ?? first.date ?? first.from + (first.ms ?? 0);
    const life = { from: task.from, until: ended.until };
    for (const call of accepted.filter(({ until }) => until < closesAt)) {
      if (!overlaps(effectOf(journal, call), life)) continue;
      const isRead = earlier.some((other) => other.ended?.result === call.options.value);
      verdicts.expect("signals: arrival", task.id, isRead, () => [
        `its wait ${first.name} has got ${ended.result} at ${timeText(ended.until)}, while the ` +
          `signal ${call.options.value} of ${timeText(call.until)} was unread`,
        (!source && clockExcuse(journal, life, closesAt - call.until)) ||
          (wasCalled(journal, task, CHANGES, life) && "manual change"),
      ]);
    }
  }
}

/** No wait gets a signal from after its own date, or after that of another open sleep or wait. */
function checkDates(
  journal: Journal,
  task: Task,
  waits: readonly SignalWait[],
  sent: readonly Call[],
  verdicts: Verdicts,
): void {
  for (const ended of waits.flatMap(({ ended }) => ended ?? [])) {
    const life = { from: task.order?.call.from ?? task.from, until: ended.until };
    // A replay requests later steps at the same instant. The wait itself took time in its own run.
    const isReplayed = ended.from === ended.until;
    const isOpen = (step: Step) =>
      step === ended || (!isReplayed && step.from <= ended.from && step.until > ended.until);
    for (const { name, date } of ended.run.steps.filter(isOpen)) {
      // A date from before the task's creation means now.
      if (date === undefined || date < task.from) continue;
      const late = sent.filter(({ from }) => date + ROUNDING_MS < from && from <= ended.until);
      for (const { from, options } of late) {
        verdicts.expect("signals: date", task.id, options.value !== ended.result, () => [
          `its wait ${ended.name} has got the signal ${ended.result} of ${timeText(from)}, ` +
            `although ${name} was due at ${timeText(date)}`,
          clockExcuse(journal, life, Math.min(from - date, date - task.from)) ||
            (wasCalled(journal, task, CHANGES, life) && "manual change"),
        ]);
      }
    }
  }
}

/** A loser takes no more signals. It was requested with the winner, whose end began other steps. */
function mayHaveLostRace(wait: Step): boolean {
  const { steps } = wait.run;
  const rivals = steps.filter(({ from, until }) => from === wait.from && until < wait.until);
  return rivals.some(({ until }) => steps.some(({ from }) => from > wait.from && from === until));
}
