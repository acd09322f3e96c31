/**
 * Counts a worker's recent successes and failures, so that `diagnosis/clusters.ts` can tell whether
 * failures concentrate on one worker, tag or node.
 *
 * Counts are kept per *subject*: each task type, and each combination of a type with a tag or a
 * node from its first failure on. A subject's counts are a sliding window of short *periods*.
 *
 * The counts stay in memory while all is well. Once a type keeps failing in any worker, every
 * worker puts its counts of that type into its record in the store, so that they can be compared.
 */
import { remember } from "../../base/collections/remember.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { digestOf } from "../../base/values/digest.ts";
import { keepsFailing, type OutcomeCounts } from "../../task/records/member-records.ts";

/** Counts cover the last 20 periods with attempts: 40 s of a busy type, and up to 10 minutes. */
const PERIOD_MS = 2_000;
const PERIODS_MAX = 20;
/** After this many periods without a failure, earlier failures no longer count. */
const RECOVERED_PERIODS = 10;
/**
 * After this many periods without a failure, the counts name no failed tasks, and so are not seen
 * as failing. Other workers may have dropped the same outage from their counts by then.
 */
const RECOVERING_PERIODS = 5;
const PERIOD_AGE_MS_MAX = 600_000;
/** The delay before a report, and between two reports. */
const REPORT_MS = 10_000;
/** The most tags and nodes that are counted. Those that failed longest ago are dropped. */
const SUBJECTS_MAX = 2_000;
/** The most subjects in one report. */
const ROWS_MAX = 30;
const EXAMPLE_TASKS_MAX = 3;

type TaggedTask = { readonly id: string; readonly name: string; readonly tags?: readonly string[] };

interface Tally {
  succeeded: number;
  failed: number;
}

interface Period extends Tally {
  /** When the period began. */
  readonly at: number;
  /** The totals of the task type when the period began. */
  readonly before: Tally;
}

/** A task type, or its attempts with one tag or on one node. */
interface Subject {
  readonly name: string;
  /** The tag or node that its attempts have in common; empty for a whole type. */
  readonly shares: { readonly tag?: string; readonly node?: string };
  /** All attempts of the type so far; its subjects share this object. */
  readonly total: Tally;
  periods: Period[];
  /** The ids of the last few tasks that failed, newest first. */
  tasks: string[];
}

interface RecentOutcomesDeps {
  readonly clock: Clock;
  /** What the other workers report. */
  ofPeers(): readonly OutcomeCounts[];
  /** Puts the counts into this worker's record; `undefined` removes them. */
  report(outcomes: readonly OutcomeCounts[] | undefined): void;
}

/** The recent outcomes of one worker. */
export class RecentOutcomes {
  readonly #deps: RecentOutcomesDeps;
  /** The subjects for whole task types, by name. Bounded by the types that the worker knows. */
  readonly #types = new Map<string, Subject>();
  readonly #tagsAndNodes = new Map<string, Subject>();
  #lastReportJson = "[]";
  #cancelReport: CancelTimer | undefined;
  #ended = false;

  constructor(deps: RecentOutcomesDeps) {
    this.#deps = deps;
  }

  /** Counts an attempt that has ended at time `at`, for its type, its tags and its node. */
  note(
    { id, name, tags }: TaggedTask,
    node: string | undefined,
    end: keyof Tally,
    at: number,
  ): void {
    let type = this.#types.get(name);
    if (!type) {
      type = { name, shares: {}, total: { succeeded: 0, failed: 0 }, periods: [], tasks: [] };
      this.#types.set(name, type);
    }
    this.#count(type, id, end, at);
    if (end === "failed" || this.#tagsAndNodes.size > 0) {
      const all: Subject["shares"][] = tags?.map((tag) => ({ tag })) ?? [];
      if (node !== undefined) all.push({ node });
      for (const shares of all) {
        const key = `${name} ${shares.node ?? `#${shares.tag}`}`;
        let subject = this.#tagsAndNodes.get(key);
        if (end === "failed") {
          subject ??= { ...type, shares, periods: [], tasks: [] };
          remember(this.#tagsAndNodes, key, subject, SUBJECTS_MAX);
        }
        if (subject) this.#count(subject, id, end, at);
      }
    }
    type.total[end] += 1;
  }

  /** Reports soon, and again for as long as anything keeps failing. */
  wake(): void {
    if (!this.#ended)
      this.#cancelReport ??= this.#deps.clock.after(REPORT_MS, () => this.#report());
  }

  end(): void {
    this.#ended = true;
    this.#cancelReport?.();
  }

  #count(subject: Subject, id: string, end: keyof Tally, at: number): void {
    let period = subject.periods.at(-1);
    if (!period || Math.abs(at - period.at) >= PERIOD_MS) {
      // The first attempt, or the last period is over. `Math.abs` covers a clock that was set back.
      period = { at, succeeded: 0, failed: 0, before: { ...subject.total } };
      subject.periods = [...subject.periods, period].slice(-PERIODS_MAX);
    }
    period[end] += 1;
    if (end === "succeeded") return;
    subject.tasks = [...new Set([id, ...subject.tasks])].slice(0, EXAMPLE_TASKS_MAX);
    // A single task that keeps failing is no reason for a report.
    if (subject.tasks.length > 1) this.wake();
  }

  /** Reports the counts of the types that keep failing in any worker, if they have changed. */
  #report(): void {
    const { clock, ofPeers, report } = this.#deps;
    const countsIn = (subjects: Map<string, Subject>) =>
      [...subjects.values()].flatMap((subject) => countsOf(subject, clock.now()) ?? []);
    // Drop tags and nodes that no longer have failures, or that failed along with most others.
    // After such an outage, a tag without further attempts would stand out against later successes.
    for (const [key, subject] of this.#tagsAndNodes) {
      const counts = countsOf(subject, clock.now());
      const isOutage = counts && counts.othersFailed > Math.max(2, counts.othersSucceeded);
      if (!counts?.failed || isOutage) this.#tagsAndNodes.delete(key);
    }
    const failingSubsets = countsIn(this.#tagsAndNodes).filter(({ failed }) => failed > 1);
    const all = [...countsIn(this.#types), ...failingSubsets.sort((a, b) => b.failed - a.failed)];
    const failing = new Set([...all, ...ofPeers()].filter(keepsFailing).map(({ name }) => name));
    const rows = all
      .filter(({ name }) => failing.has(name))
      .slice(0, ROWS_MAX)
      // A tag may name a person, so only its digest is stored.
      .map((row) => (row.tag === undefined ? row : { ...row, tag: digestOf(row.tag) }));
    const text = JSON.stringify(rows);
    if (text !== this.#lastReportJson) report(rows.length > 0 ? rows : undefined);
    this.#lastReportJson = text;
    this.#cancelReport = undefined;
    if (failing.size > 0) this.wake();
  }
}

/** Sums up the periods of a subject; `undefined` if it has no recent ones. */
function countsOf(subject: Subject, now: number): OutcomeCounts | undefined {
  const { name, shares, total, tasks } = subject;
  const fresh = subject.periods.filter(({ at }) => Math.abs(now - at) < PERIOD_AGE_MS_MAX);
  // Once a subject has recovered, count only the periods since. Otherwise a worker with few
  // attempts would still count an outage that busier workers have dropped.
  const afterLastFailure = fresh.slice(fresh.findLastIndex(({ failed }) => failed > 0) + 1);
  const periods = afterLastFailure.length >= RECOVERED_PERIODS ? afterLastFailure : fresh;
  const [first] = periods;
  if (!first) return undefined;
  const sum = (end: keyof Tally) => periods.reduce((all, period) => all + period[end], 0);
  const [succeeded, failed] = [sum("succeeded"), sum("failed")];
  // The type's other attempts are counted from the subject's first failure on. With earlier
  // successes, the start of a general outage would look like a problem of this subject.
  const start = periods.findIndex((period) => period.failed > 0);
  const fromFirstFailure = start < 0 ? [] : periods.slice(start);
  // The growth of the type's total since then, minus the subject's own attempts.
  const others = (end: keyof Tally) =>
    fromFirstFailure.reduce(
      (all, period) => all - period[end],
      total[end] - (fromFirstFailure[0]?.before ?? total)[end],
    );
  return {
    name,
    ...shares,
    succeeded,
    failed,
    tasks: afterLastFailure.length >= RECOVERING_PERIODS ? [] : tasks.slice(0, failed),
    othersSucceeded: others("succeeded"),
    othersFailed: others("failed"),
    failedAt: fromFirstFailure[0]?.at ?? 0,
    succeededAt: periods.findLast((period) => period.succeeded > 0)?.at ?? 0,
  };
}
