/** Each instant of a schedule has one task, unless its `overlap` or a pause says otherwise. */
import { callsOf, effectOf, type Possible, possibleValues, valuesIn } from "./calls.ts";
import { beatDisturbances, clockExcuse, lateExcuse } from "./faults.ts";
import type { Call, Journal, Task } from "./journal.ts";
import { msOf } from "./options.ts";
import { byStart, covers, overlaps, type Span, timeText, without } from "./spans.ts";
import { firstEndOf, openSpans, startOf } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** A Beat creates a task within this time of its instant, or of the end of the earlier run. */
const TICK_MS = 2_000;
const DEFAULT_PRIORITY = 5;
const CHANGES = ["upsert", "edit", "pause", "resume", "remove"].map((it) => `schedules.${it}`);

interface Rhythm {
  readonly everyMs: number;
  readonly overlap: string;
}

/** A schedule's definitions, and its tasks in the order of their creation. */
interface Schedule {
  readonly journal: Journal;
  readonly name: string;
  readonly rhythms: readonly Possible<Rhythm | undefined>[];
  readonly ticks: readonly (Task & { readonly instant: number })[];
  /** Also the triggered ones. */
  readonly runs: readonly Task[];
}

/** Judges each schedule. All of them catch up on missed runs. */
export function checkTicks(journal: Journal, verdicts: Verdicts): void {
  const all = callsOf(journal, ...CHANGES);
  for (const [name, calls] of Map.groupBy(all, ({ subject }) => subject ?? "")) {
    const valuesBy = <Value>(initial: Value, setBy: (call: Call) => readonly Value[]) => {
      const writes = calls.flatMap((call) => setBy(call).map((value) => [call, value] as const));
      return possibleValues(journal, initial, writes);
    };
    const rhythms = valuesBy<Rhythm | undefined>(undefined, (call) => rhythmSetBy(call, calls));
    const pauses = valuesBy(false, pauseSetBy);
    const runs = journal.tasks.filter(({ id }) => id.startsWith(`${name}@`)).sort(byStart);
    const ticks = runs.flatMap((task) =>
      task.tick ? [{ ...task, instant: task.tick.at - journal.epochMs }] : [],
    );
    const schedule = { journal, name, rhythms, ticks, runs };
    const changes = calls.filter(isWhole).map((call) => effectOf(journal, call));
    checkCreated(schedule, changes, verdicts);
    checkPauses(schedule, pauses, verdicts);
    checkPriorities(schedule, valuesBy(DEFAULT_PRIORITY, prioritySetBy), verdicts);
    const paused = pauses.filter(({ value }) => value);
    for (const rhythm of rhythms) {
      const others = rhythms.filter((each) => each !== rhythm);
      const lasting = { from: rhythm.from, until: Math.min(rhythm.until, journal.endedAt) };
      for (const span of without(lasting, [...others, ...paused])) {
        if (rhythm.value) checkInstants(schedule, rhythm.value, span, verdicts);
      }
    }
  }
}

function isWhole({ method }: Call): boolean {
  return method === "schedules.upsert" || method === "schedules.remove";
}

/**
 * The worlds use only expressions for every n-th second, where n divides 60. They never change the
 * `overlap` of a schedule.
 */
function rhythmSetBy({ method, options }: Call, all: readonly Call[]): (Rhythm | undefined)[] {
  if (method === "schedules.remove") return [undefined];
  if (options.every === undefined && options.cron === undefined) return [];
  const [, seconds] = /^\*\/(\d+)( \*){5}$/.exec(String(options.cron)) ?? [];
  const overlap = options.overlap ?? all.find((call) => call.options.overlap)?.options.overlap;
  const everyMs = msOf(options.every) ?? Number(seconds) * 1_000;
  return [{ everyMs, overlap: String(overlap ?? "skip") }];
}

/** A new definition keeps the pause. */
function pauseSetBy({ method }: Call): boolean[] {
  if (method === "schedules.pause") return [true];
  return method === "schedules.resume" || method === "schedules.remove" ? [false] : [];
}

function prioritySetBy({ method, options }: Call): number[] {
  if (options.priority !== undefined) return [Number(options.priority)];
  return method === "schedules.upsert" ? [DEFAULT_PRIORITY] : [];
}

/** No task is created during a pause, nor later for one of its instants. */
function checkPauses(schedule: Schedule, pauses: Possible<boolean>[], verdicts: Verdicts): void {
  const { journal, name, ticks } = schedule;
  const active = pauses.filter(({ value }) => !value);
  for (const pause of without({ from: 0, until: journal.endedAt }, active)) {
    const created = ticks.find(({ from }) => from > pause.from && from < pause.until);
    verdicts.expect("ticks: pause", name, !created, () => [
      `it has created ${created?.id}, although it was paused at ${timeText(pause.from)}`,
    ]);
    const due = ticks.find(({ instant, from }) => covers(pause, instant) && from >= pause.until);
    verdicts.expect("ticks: pause", name, !due, () => [
      `it has created ${due?.id} after the pause in which that was due`,
      clockExcuse(journal, { from: 0, until: due?.from ?? 0 }, pause.until - (due?.instant ?? 0)),
    ]);
  }
}

/** The priority stands for all options that a schedule gives its tasks. */
function checkPriorities(schedule: Schedule, priorities: Possible<number>[], verdicts: Verdicts) {
  for (const tick of schedule.ticks) {
    const possible = valuesIn(priorities, startOf(tick));
    const priority = tick.phases[0]?.priority ?? DEFAULT_PRIORITY;
    verdicts.expect("ticks: edit", tick.id, possible.includes(priority), () => [
      `it was created with the priority ${priority} instead of ${possible.join(" or ")}`,
    ]);
  }
}

function checkCreated(schedule: Schedule, changes: readonly Span[], verdicts: Verdicts): void {
  const { journal, rhythms, ticks } = schedule;
  for (const [index, tick] of ticks.entries()) {
    const { id, instant, from } = tick;
    const earlier = ticks.slice(0, index);
    const since = { from: Math.min(instant, from), until: from };
    const possible = valuesIn(rhythms, since).flatMap((each) => each ?? []);
    const fits = possible.some(({ everyMs }) => (journal.epochMs + instant) % everyMs === 0);
    // A schedule that is created again begins anew.
    const same = earlier.filter(
      (it) => !changes.some((by) => overlaps(by, { ...it, until: from })),
    );
    const isNew = same.every((each) => each.instant !== instant);
    verdicts.expect("ticks: task", id, fits && isNew, () => [
      `it was created at ${timeText(from)}, ${fits ? "a second time" : "but is not scheduled"}`,
    ]);
    if (possible.some(({ overlap }) => overlap === "allow")) continue;
    const open = same.find((each) => firstEndOf(each) > from);
    verdicts.expect("ticks: overlap", id, !open, () => [`it was created beside ${open?.id}`]);
    if (possible.some(({ overlap }) => overlap !== "skip") || from - instant <= TICK_MS) continue;
    verdicts.expect("ticks: overlap", id, false, () => [
      `it was not skipped, but created ${timeText(from - instant)} ms late`,
      lateExcuse(since, TICK_MS, beatDisturbances(journal)),
    ]);
  }
}

/** Judges the instants of a time in which the schedule has certainly had this rhythm. */
function checkInstants(schedule: Schedule, rhythm: Rhythm, span: Span, verdicts: Verdicts): void {
  const { journal, name, ticks, runs } = schedule;
  const { everyMs, overlap } = rhythm;
  const disturbed = beatDisturbances(journal);
  const instants = new Map(ticks.map(({ id, instant }) => [id, instant]));
  const first = span.from + everyMs - ((journal.epochMs + span.from) % everyMs);
  for (let at = first; at + TICK_MS < span.until; at += everyMs) {
    const instant = Math.round(at);
    const tick = ticks.find((each) => each.instant === instant);
    const successor = ticks.find((each) => each.instant > instant && each.from < span.until);
    const wait = { from: instant, until: Math.min(tick?.from ?? span.until, span.until) };
    const soon = { from: instant - TICK_MS, until: instant + TICK_MS };
    const earlier = runs.filter(({ id, from }) => (instants.get(id) ?? from) < instant);
    const meetsRun = earlier.flatMap(openSpans).some((run) => overlaps(run, soon));
    if (overlap !== "allow" && meetsRun) {
      if (overlap !== "bufferAll" || !successor) continue;
      verdicts.expect("ticks: overlap", name, tick !== undefined, () => [
        `its run of ${timeText(instant)} was not buffered`,
        clockExcuse(journal, { from: 0, until: span.until }, 0),
      ]);
      continue;
    }
    verdicts.expect("ticks: task", name, wait.until - instant <= TICK_MS, () => {
      // Runs that are caught up on meet each other, and then `overlap` applies.
      const due = overlap === "allow" ? wait : { ...soon, from: instant };
      const isSkipped = overlap === "allow" && !tick && successor !== undefined;
      return [
        `its run of ${timeText(instant)} had no task by ${timeText(wait.until)}`,
        (!isSkipped && lateExcuse(due, TICK_MS / 2, disturbed)) ||
          clockExcuse(journal, { from: 0, until: wait.until }, 0),
      ];
    });
  }
}
