/**
 * Counts a worker's recent successes and failures, so that `diagnosis/clusters.ts` can tell whether
 * failures concentrate on one worker, tag or node.
 *
 * Counts are kept per subject: each task type, and each combination of a type with a tag or a node
 * from its first failure on. A subject's counts are a sliding window of short periods.
 *
 * The counts stay in memory while all is well. Once a type keeps failing in any worker, every
 * worker puts its counts of that type into its record in the store, so that they can be compared.
 */
import { remember } from "../../base/collections/remember.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { digestOf } from "../../base/values/digest.ts";
import { keepsFailing, type OutcomeCounts } from "../../task/records/process-records.ts";

/** Counts cover the last 20 periods with attempts: 40 s of a busy type, and up to 10 minutes. */
const PERIOD_MS = 2_000;
const PERIODS_MAX = 20;
/** After this many periods without a failure, earlier failures no longer count. */
const FORGET_FAILURES_PERIODS = 10;
/**
 * After this many periods without a failure, the counts name no failed tasks, and so are not seen
 * as failing. Other workers may have dropped the same outage from their counts by then.
 */
const STOP_REPORTING_PERIODS = 5;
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
  readonly typeTotalBefore: Tally;
}

/** A task type, or its attempts with one tag or on one node. */
interface Subject {
  readonly name: string;
  /** The tag or node that its attempts have in common; empty for a whole type. */
  readonly tagOrNode: { readonly tag?: string; readonly node?: string };
  /** All attempts of the type so far; its subjects share this object. */
  readonly typeTotal: Tally;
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
    outcome: keyof Tally,
    at: number,
  ): void {
    let type = this.#types.get(name);
    if (!type) {
      const typeTotal = { succeeded: 0, failed: 0 };
      type = { name, tagOrNode: {}, typeTotal, periods: [], tasks: [] };
      this.#types.set(name, type);
    }
    this.#count(type, id, outcome, at);
    if (outcome === "failed" || this.#tagsAndNodes.size > 0) {
      const all: Subject["tagOrNode"][] = tags?.map((tag) => ({ tag })) ?? [];
      if (node !== undefined) all.push({ node });
      for (const tagOrNode of all) {
        const key = `${name} ${tagOrNode.node ?? `#${tagOrNode.tag}`}`;
        let subject = this.#tagsAndNodes.get(key);
        if (outcome === "failed") {
          subject ??= { ...type, tagOrNode, periods: [], tasks: [] };
          remember(this.#tagsAndNodes, key, subject, SUBJECTS_MAX);
        }
        if (subject) this.#count(subject, id, outcome, at);
      }
    }
    // This comes last, so that a period which began above has the total without this attempt.
    type.typeTotal[outcome] += 1;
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

  #count(subject: Subject, id: string, outcome: keyof Tally, at: number): void {
    let period = subject.periods.at(-1);
    if (!period || Math.abs(at - period.at) >= PERIOD_MS) {
      // The first attempt, or the last period is over. `Math.abs` covers a clock that was set back.
      period = { at, succeeded: 0, failed: 0, typeTotalBefore: { ...subject.typeTotal } };
      subject.periods = [...subject.periods, period].slice(-PERIODS_MAX);
    }
    period[outcome] += 1;
    if (outcome === "succeeded") return;
    subject.tasks = [...new Set([id, ...subject.tasks])].slice(0, EXAMPLE_TASKS_MAX);
    // A single task that keeps failing is no reason for a report.
    if (subject.tasks.length > 1) this.wake();
  }

  /**
   * Drops tags and nodes that no longer have failures, or that failed along with most others. After
   * such an outage, a tag without further attempts would stand out against later successes.
   */
  #dropUnremarkable(): void {
    for (const [key, subject] of this.#tagsAndNodes) {
      const counts = countsOf(subject, this.#deps.clock.now());
      const isOutage = counts && counts.othersFailed > Math.max(2, counts.othersSucceeded);
      if (!counts?.failed || isOutage) this.#tagsAndNodes.delete(key);
    }
  }

  /** Reports the counts of the types that keep failing in any worker, if they have changed. */
  #report(): void {
    const { clock, ofPeers, report } = this.#deps;
    const countsIn = (subjects: Map<string, Subject>) =>
      [...subjects.values()].flatMap((subject) => countsOf(subject, clock.now()) ?? []);
    this.#dropUnremarkable();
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
  const { name, tagOrNode, typeTotal, tasks } = subject;
  const fresh = subject.periods.filter(({ at }) => Math.abs(now - at) < PERIOD_AGE_MS_MAX);
  // Once a subject has recovered, count only the periods since. Otherwise a worker with few
  // attempts would still count an outage that busier workers have dropped.
  const afterLastFailure = fresh.slice(fresh.findLastIndex(({ failed }) => failed > 0) + 1);
  const periods = afterLastFailure.length >= FORGET_FAILURES_PERIODS ? afterLastFailure : fresh;
  if (periods.length === 0) return undefined;
  // The type's other attempts are counted from the subject's first failure on. With earlier
  // successes, the start of a general outage would look like a problem of this subject.
  const start = periods.findIndex((period) => period.failed > 0);
  const fromFirstFailure = start < 0 ? [] : periods.slice(start);
  const totalThen = fromFirstFailure[0]?.typeTotalBefore ?? typeTotal;
  const others = (outcome: keyof Tally) =>
    typeTotal[outcome] - totalThen[outcome] - sumOf(fromFirstFailure, outcome);
  const failed = sumOf(periods, "failed");
  return {
    name,
    ...tagOrNode,
    succeeded: sumOf(periods, "succeeded"),
    failed,
    tasks: afterLastFailure.length >= STOP_REPORTING_PERIODS ? [] : tasks.slice(0, failed),
    othersSucceeded: others("succeeded"),
    othersFailed: others("failed"),
    failedAt: fromFirstFailure[0]?.at ?? 0,
    succeededAt: periods.findLast((period) => period.succeeded > 0)?.at ?? 0,
  };
}

function sumOf(periods: readonly Period[], outcome: keyof Tally): number {
  return periods.reduce((sum, period) => sum + period[outcome], 0);
}
