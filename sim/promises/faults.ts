/** Whom a fault touches, and for how long. No fault excuses anything outside of that time. */
import type { Fault, Journal, Phase, Process } from "./journal.ts";
import type { Excuse } from "./manual.ts";
import { covers, extended, longest, NEVER, overlaps, type Span, within, without } from "./spans.ts";

/** Clocks show whole milliseconds. */
export const ROUNDING_MS = 2;
/** The time in which a worker returns the tasks and permits of a lost one. */
export const RESCUE_MS = 2_000;
/** A Beat whose clock is further ahead steps down, so that clock excuses nothing. */
const LEAP_MS = 60_000;
/** After a fault, a process repeats its requests and registers again within this time. */
const RECOVERY_MS = 3_000;
/** The same after a delay, or after one of its first refusals, while its backoff is short. */
const QUICK_RECOVERY_MS = 1_000;
const QUICK_REFUSALS_MAX = 3;
/** The same after a stale read, which the process repeats without a pause. */
const STALE_RECOVERY_MS = 250;
/** This many stale answers in a row fail the read. They come within this time. */
const STALE_ROW = { count: 4, ms: 250 };
/** A process catches up with a delay within this many times its length. */
const DELAY_FACTOR = 4;
/** A worker that has met a slow answer expects more of them for this long. */
const WARY_MS = 5_000;
/** These only hold up one message. */
const DELAYS = ["slow", "watchLag"];
/** These fail one request at once. */
const REFUSALS = ["refuse", "full"];
/** These hit one lease, and the journal does not say whose. */
const OF_A_LEASE = ["end a lease", "delete a worker"];
/** These delay nothing that the judge measures. */
const HARMLESS = ["deploy", "lost history"];

/** What a deadline waits for: a take, a rescue, a Beat's timer, or an event for a user's watch. */
export type Duty = "take" | "rescue" | "timer" | "watch";

/** The ranges whose reads and watches only some duties need. Any duty may need other requests. */
const DUTIES_OF_RANGE: Readonly<Record<string, readonly Duty[]>> = {
  ready: ["take", "timer"],
  permit: ["take", "rescue", "timer"],
  limit: ["take", "rescue", "timer"],
  worker: ["take", "rescue", "timer"],
  beat: ["timer"],
  due: ["timer"],
  deadline: ["timer"],
  expire: ["timer"],
  schedule: ["timer"],
  stat: ["timer"],
  cleanup: ["timer"],
  expired: ["timer"],
  forgotten: ["timer"],
  lost: ["timer"],
  paused: ["timer"],
  retry: ["timer"],
};

/** The faults that touch any of these processes. */
export function faultsOf({ faults }: Journal, processes: readonly Process[]): Fault[] {
  const names = processes.map(({ name }) => name);
  return faults.filter(({ process }) => process === undefined || names.includes(process));
}

/** Whether there was a fault of this kind during a span, anywhere or in one process. */
export function hadFault(journal: Journal, kind: string, span: Span, process?: Process): boolean {
  const faults = process ? faultsOf(journal, [process]) : journal.faults;
  return faults.some((fault) => fault.kind === kind && overlaps(fault, span));
}

/** The times that do not count towards a deadline of these processes; by default, of any duty. */
export function disturbances(journal: Journal, processes: readonly Process[], duty?: Duty): Span[] {
  const faults = noticedFaults(journal, processes);
  if (!duty) return faults.map((fault) => withRecovery(fault, RECOVERY_MS));
  const failures = faults.filter(({ kind }) => ![...DELAYS, "stale", "leaseLate"].includes(kind));
  const firstLong = failures.find(
    ({ kind }, index) => index >= QUICK_REFUSALS_MAX || !REFUSALS.includes(kind),
  );
  const recoveryMs = ({ kind, request, from, until }: Fault) => {
    if (request?.includes("keep alive")) return RECOVERY_MS;
    if (DELAYS.includes(kind)) return Math.min(QUICK_RECOVERY_MS, DELAY_FACTOR * (until - from));
    const isBackoffShort = from < (firstLong?.from ?? NEVER);
    if (kind === "stale") return isBackoffShort ? STALE_RECOVERY_MS : QUICK_RECOVERY_MS;
    return REFUSALS.includes(kind) && isBackoffShort ? QUICK_RECOVERY_MS : RECOVERY_MS;
  };
  return faults
    .filter((fault) => processes.some((process) => hinders(fault, process, duty)))
    .map((fault) => withRecovery(fault, recoveryMs(fault)));
}

/** The faults that may delay these processes. A row of stale answers amounts to a refusal. */
function noticedFaults(journal: Journal, processes: readonly Process[]): Fault[] {
  const faults = faultsOf(journal, processes).filter(({ kind }) => !HARMLESS.includes(kind));
  const stale = faults.filter(({ kind }) => kind === "stale");
  const endsRow = ({ process, request, from }: Fault) =>
    stale.filter(
      (each) =>
        each.process === process &&
        each.request === request &&
        overlaps(each, { from: from - STALE_ROW.ms, until: from }),
    ).length >= STALE_ROW.count;
  return faults.map((it) => (it.kind === "stale" && endsRow(it) ? { ...it, kind: "refuse" } : it));
}

/** When a worker takes the store for slow, and so gives its peers and its starts more time. */
export function warySpans(journal: Journal, worker: Process): Span[] {
  return noticedFaults(journal, [worker])
    .filter(({ kind }) => kind === "slow" || REFUSALS.includes(kind))
    .filter((fault) => hinders(fault, worker, "take"))
    .map((fault) => extended(fault, WARY_MS));
}

function withRecovery(fault: Fault, ms: number): Span {
  return extended(fault, ms + Math.abs(fault.skewMs ?? 0));
}

function hinders({ kind, request = "", from }: Fault, { leases }: Process, duty: Duty): boolean {
  // The journal shows when a worker's lease really ends.
  if (kind === "leaseLate") return false;
  if (kind === "skew") return duty === "take" || duty === "timer";
  if (OF_A_LEASE.includes(kind) && duty !== "timer") {
    const held = leases.filter((lease) => overlaps(lease, { from, until: from }));
    const isSpared = held.length > 0 && held.every(({ until }) => until > from + ROUNDING_MS);
    return duty !== "watch" && !isSpared;
  }
  const [, range = ""] = /^(?:answer: )?(?:read|watch) (\w+)\//.exec(request) ?? [];
  return DUTIES_OF_RANGE[range]?.includes(duty) ?? true;
}

/** Whether any process had a fault during a span, or was dead while its lease lasted. */
export function isDisturbed(journal: Journal, span: Span): boolean {
  const { processes } = journal;
  const deaths = processes.map(({ until, leaseMs }) => ({
    from: until,
    until: until + leaseMs + RECOVERY_MS,
  }));
  const gaps = processes.flatMap((process) => unlistedSpans(journal, process));
  return [...disturbances(journal, processes), ...deaths, ...gaps].some((it) => overlaps(it, span));
}

/** When a worker may not have noticed yet that a fault has ended its lease or deleted its key. */
export function unlistedSpans(journal: Journal, worker: Process): Span[] {
  const disturbed = disturbances(journal, [worker]);
  return worker.leases
    .map(({ until }, index) => ({
      from: until,
      until: Math.min(worker.leases[index + 1]?.from ?? worker.stopsAt, until + worker.leaseMs),
    }))
    .filter((gap) => gap.from < gap.until && disturbed.some((span) => covers(span, gap.from)))
    .map((gap) => extended(gap, RECOVERY_MS));
}

/** For each worker, the parts of a wait in which it is listed, and no fault hinders a rescue. */
export function chancesToRescue(journal: Journal, wait: Span): Span[] {
  const workers = journal.processes.filter(({ slots }) => slots > 0);
  return workers.flatMap((worker) => {
    const serving = { from: worker.readyAt, until: Math.min(worker.stopsAt, worker.until) };
    const hindered = disturbances(journal, [worker], "rescue");
    return within(wait, within(serving, worker.leases)).flatMap((it) => without(it, hindered));
  });
}

/** From the end of a lease until a rescuer has had its time. */
export function rescueSpan(journal: Journal, lostAt: number): Span {
  const ends = chancesToRescue(journal, { from: lostAt, until: NEVER })
    .filter((chance) => longest([chance]) >= RESCUE_MS)
    .map(({ from }) => from + RESCUE_MS);
  return { from: lostAt, until: Math.min(NEVER, ...ends) };
}

/** The disturbances for the duties of a Beat, which also wait for an election. */
export function beatDisturbances(journal: Journal): Span[] {
  const beats = journal.processes.filter(({ hasBeat }) => hasBeat);
  const serving = beats.map(({ readyAt, stopsAt }) => ({ from: readyAt, until: stopsAt }));
  const disturbed = [
    ...without({ from: 0, until: journal.endedAt }, serving),
    ...beats.map(({ stopsAt }) => ({ from: stopsAt, until: stopsAt + RECOVERY_MS })),
    ...disturbances(journal, beats, "timer"),
  ];
  // A lease that ends late holds up an election only if the leader was in trouble.
  const lateLeases = journal.faults
    .filter(({ kind }) => kind === "leaseLate")
    .map((fault) => extended(fault, RECOVERY_MS))
    .filter((late) => disturbed.some((span) => overlaps(span, late)));
  return [...disturbed, ...lateLeases];
}

/** The excuse for a wait beyond `ms`, unless that much of it has passed without a disturbance. */
export function lateExcuse(wait: Span, ms: number, disturbed: readonly Span[]): Excuse | false {
  return longest(without(wait, disturbed)) <= ms && "slow store";
}

/** The excuse for a time that is wrong by `ms`, if clocks differed by as much during a span. */
export function clockExcuse(journal: Journal, span: Span, ms: number): Excuse | false {
  const skews = journal.faults
    .filter((fault) => overlaps(fault, span))
    .map(({ skewMs = 0 }) => (skewMs > LEAP_MS ? 0 : skewMs));
  const apartMs = Math.max(0, ...skews) - Math.min(0, ...skews);
  return apartMs > 0 && ms <= apartMs + ROUNDING_MS && "clocks";
}

/** Whether the worker of an attempt has lost its lease before the attempt's end. */
export function isLost({ holder, until }: Phase): boolean {
  return holder !== undefined && holder.lease.until <= until;
}

/** Whether another process has ended a lost attempt. Until then, its own worker still may. */
export function isRescued(phase: Phase): boolean {
  return isLost(phase) && phase.next?.by !== phase.holder?.process.name;
}
