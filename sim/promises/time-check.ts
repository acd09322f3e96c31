/** Nothing happens before the time that its caller has asked for, and timers fire soon after it. */
import { type Attempt, attemptsOf, longestBackoffMs } from "./attempts.ts";
import { callsOf, effectOf, possibleValues, valuesIn, wasCalled } from "./calls.ts";
import { beatDisturbances, clockExcuse, disturbances, lateExcuse, ROUNDING_MS } from "./faults.ts";
import type { Call, Journal, Order, Phase, Task } from "./journal.ts";
import type { Rule } from "./manual.ts";
import { msOf } from "./options.ts";
import { byStart, overlaps, timeText } from "./spans.ts";
import { hasStarted, isEnd, isWorkflow, REVIVALS, startOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** A Beat makes a due task ready within this time. */
const DUE_MS = 1_000;
/** A take reaches the store within this time. */
const TAKE_MS = 50;

/** Judges the times of each task. */
export function checkTimes(journal: Journal, verdicts: Verdicts): void {
  for (const task of journal.tasks) new TaskTimes(journal, task, verdicts).check();
}

class TaskTimes {
  readonly #journal: Journal;
  readonly #task: Task;
  readonly #verdicts: Verdicts;

  constructor(journal: Journal, task: Task, verdicts: Verdicts) {
    this.#journal = journal;
    this.#task = task;
    this.#verdicts = verdicts;
  }

  check(): void {
    const { order, tick, from } = this.#task;
    if (order) this.#checkDelay(order);
    if (order) this.#checkDeadlines(order);
    if (tick) this.#notBefore("time: delay", from, tick.at - this.#journal.epochMs);
    for (const attempt of attemptsOf(this.#journal, this.#task)) {
      this.#checkBackoff(attempt);
      this.#checkTimeout(attempt);
    }
    this.#checkSleeps();
    this.#checkDates();
  }

  /** An edit or a retry gives the task a new time, and a manual take ignores it. */
  #checkDelay({ call, asked }: Order): void {
    const [journal, task] = [this.#journal, this.#task];
    const delayMs = asked.claim?.kind === "debounce" ? asked.claim.ms : (asked.delayMs ?? 0);
    const dueAt = asked.at === undefined ? call.from + delayMs : asked.at - journal.epochMs;
    const moves = callsOf(journal, "edit", "dequeue", ...REVIVALS)
      .filter((each) => (each.subject ?? task.id) === task.id)
      .filter((each) => each.method !== "edit" || each.options.in !== undefined)
      .filter((each) => overlaps(effectOf(journal, each), task));
    const dueOf = (move: Call) => [move, move.from + (msOf(move.options.in) ?? 0)] as const;
    // A further debounced call replaces the time of an edit; `key-check.ts` judges that one.
    const debounced = journal.orders
      .filter((each) => each.asked.claim?.kind === "debounce" && each.call !== call)
      .filter((each) => each.asked.claim?.key === asked.claim?.key)
      .filter((each) => (each.answer?.id ?? task.id) === task.id && moves.length > 0)
      .map((each) => [each.call, each.call.from] as const);
    const dues = possibleValues(journal, dueAt, [...moves.map(dueOf), ...debounced]);
    // A signal or a finished child wakes a sleeping workflow before a time that it was given.
    const resumes = (phase: Phase) => phase.isUndoing || (isWorkflow(task) && hasStarted(phase));
    for (const { phase, from } of task.runs.filter((run) => !resumes(run.phase))) {
      const earliest = Math.min(...valuesIn(dues, startOf(phase)));
      if (earliest > call.from) this.#notBefore("time: delay", from, earliest);
    }
    const [first] = task.phases as [Phase];
    const isTimer = !asked.claim || ["unique", "throttle"].includes(asked.claim.kind);
    if (!isTimer || moves.length > 0) return;
    this.#readyBy(first, Math.max(dueAt, task.from + delayMs), call.from);
  }

  #checkDeadlines({ call, asked }: Order): void {
    const { expiresInMs, totalTimeoutMs } = asked;
    const task = this.#task;
    const end = task.phases.find(isEnd);
    if (end?.reason === "total-timeout" && totalTimeoutMs !== undefined) {
      // A task does not wait for a retry that would come too late.
      const last = task.runs.find(({ phase }) => phase.next === end);
      const retryAt = end.from + (last ? longestBackoffMs(last.end, asked) : 0);
      this.#notBefore("time: timeout", retryAt, call.from + totalTimeoutMs);
    }
    if (expiresInMs === undefined) return;
    if (end?.state === "expired")
      this.#notBefore("time: expiry", end.from, call.from + expiresInMs);
    const take = task.phases.find((phase) => phase.holder || isEnd(phase));
    if (!take?.holder || take.runs.length === 0) return;
    const { process } = take.holder;
    const late = { from: task.from + expiresInMs, until: take.from };
    this.#verdicts.expect("time: expiry", task.id, late.until - late.from <= TAKE_MS, () => [
      `it had expired at ${timeText(late.from)}, and started at ${timeText(late.until)}`,
      clockExcuse(this.#journal, { from: call.from, until: take.from }, late.until - late.from) ||
        lateExcuse(late, TAKE_MS, disturbances(this.#journal, [process])),
    ]);
  }

  #checkBackoff({ run, next, outcome, used }: Attempt): void {
    if (isEnd(next) || (outcome !== "failure" && outcome !== "snooze")) return;
    const { end, asked, phase } = run;
    const later = this.#task.phases.find((each) => each.from >= next.from && each.holder);
    const wait = { from: phase.from, until: later?.from ?? this.#task.until };
    if (wasCalled(this.#journal, this.#task, ["edit", "dequeue", ...REVIVALS], wait)) return;
    const chosenMs = end && "ms" in end ? end.ms : undefined;
    const minMs = chosenMs ?? asked.backoffsMs[used.min - 1]?.min ?? 0;
    const maxMs = chosenMs ?? asked.backoffsMs[used.max - 1]?.max;
    const endedAt = run.until <= phase.until ? run.until : run.from;
    if (later) this.#notBefore("time: backoff", later.from, endedAt + minMs);
    if (maxMs !== undefined) this.#readyBy(next, next.from + maxMs, endedAt);
  }

  #checkTimeout({ run, next, outcome }: Attempt): void {
    const { end, asked, phase } = run;
    if (outcome !== "failure" || next.state === "cancelled") return;
    if (!asked.timeoutMs || next.reason === "total-timeout") return;
    const { soft, hard } = asked.timeoutMs;
    if (end?.is === "abort") this.#notBefore("time: timeout", run.until, phase.from + soft);
    else if (run.until > phase.until)
      this.#notBefore("time: timeout", next.from, phase.from + hard);
  }

  /** A sleep, or a wait that times out, lasts from its first request on. */
  #checkSleeps(): void {
    const timed = this.#task.runs.flatMap(({ steps }) => steps).filter(({ ms }) => ms);
    for (const steps of Map.groupBy(
      timed,
      ({ kind, name, ms }) => `${kind} ${name} ${ms}`,
    ).values()) {
      const [first] = steps.toSorted(byStart);
      const ended = steps.find(({ result }) => result === "undefined");
      if (first?.ms && ended) this.#notBefore("time: sleep", ended.until, first.from + first.ms);
    }
  }

  #checkDates(): void {
    for (const { date, result, until } of this.#task.runs.flatMap(({ steps }) => steps)) {
      if (date !== undefined && result === "undefined") this.#notBefore("time: sleep", until, date);
    }
  }

  #notBefore(rule: Rule, at: number, dueAt: number): void {
    const { id, order, tick, from } = this.#task;
    // A tick may have waited for an earlier run, since a Beat with a wrong clock found it due.
    const since = tick ? 0 : (order?.call.from ?? from);
    this.#verdicts.expect(rule, id, dueAt - at <= ROUNDING_MS, () => [
      `its ${rule.slice("time: ".length)} ended at ${timeText(at)}, not at ${timeText(dueAt)}`,
      clockExcuse(this.#journal, { from: since, until: at }, dueAt - at),
    ]);
  }

  /** The due time was computed from a clock at `askedAt` or later, before the phase was stored. */
  #readyBy(phase: Phase, dueAt: number, askedAt: number): void {
    const journal = this.#journal;
    const late = { from: dueAt, until: Math.min(phase.until, journal.endedAt) };
    if (phase.state !== "scheduled") return;
    this.#verdicts.expect("time: due", this.#task.id, late.until - dueAt <= DUE_MS, () => [
      `it was due at ${timeText(dueAt)}, and scheduled until ${timeText(late.until)}`,
      lateExcuse(late, DUE_MS, beatDisturbances(journal)) ||
        clockExcuse(journal, { from: askedAt, until: phase.until }, late.until - dueAt - DUE_MS),
    ]);
  }
}
