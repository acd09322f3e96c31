/**
 * Counts a worker's recent successes and failures for `diagnosis/clusters.ts`: of each task type,
 * and of each tag and node from its first failure on.
 *
 * The counts stay in memory while all is well. Once a type keeps failing in any worker, all workers
 * put their counts of it into their records, so that they can be compared.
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
/** After this many, no failed tasks are named: other workers may have forgotten the outage. */
const RECOVERING_PERIODS = 5;
const KEPT_MS = 600_000;
const REPORT_MS = 10_000;
const SUBJECTS_MAX = 2_000;
const ROWS_MAX = 30;
const EXAMPLES = 3;

type TaggedTask = { readonly id: string; readonly name: string; readonly tags?: readonly string[] };

interface Tally {
  succeeded: number;
  failed: number;
}

interface Period extends Tally {
  readonly at: number;
  /** The totals of the task type when the period began. */
  readonly before: Tally;
}

/** A task type, or its attempts with one tag or on one node. */
interface Subject {
  readonly name: string;
  readonly shares: { readonly tag?: string; readonly node?: string };
  /** All attempts of the type so far; its subjects share this object. */
  readonly total: Tally;
  periods: Period[];
  tasks: string[];
}

interface RecentOutcomesDeps {
  readonly clock: Clock;
  /** What the other workers report. */
  ofPeers(): readonly OutcomeCounts[];
  report(outcomes: readonly OutcomeCounts[] | undefined): void;
}

/** The recent outcomes of one worker. */
export class RecentOutcomes {
  readonly #deps: RecentOutcomesDeps;
  /** Bounded by the types that the worker knows. */
  readonly #types = new Map<string, Subject>();
  readonly #shared = new Map<string, Subject>();
  #reported = "[]";
  #waiting: CancelTimer | undefined;
  #ended = false;

  constructor(deps: RecentOutcomesDeps) {
    this.#deps = deps;
  }

  /** Counts an attempt that has ended. */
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
    if (end === "failed" || this.#shared.size > 0) {
      const all: Subject["shares"][] = tags?.map((tag) => ({ tag })) ?? [];
      if (node !== undefined) all.push({ node });
      for (const shares of all) {
        const key = `${name} ${shares.node ?? `#${shares.tag}`}`;
        let subject = this.#shared.get(key);
        if (end === "failed") {
          subject ??= { ...type, shares, periods: [], tasks: [] };
          remember(this.#shared, key, subject, SUBJECTS_MAX);
        }
        if (subject) this.#count(subject, id, end, at);
      }
    }
    type.total[end] += 1;
  }

  /** Reports soon, and again for as long as anything keeps failing. */
  wake(): void {
    if (!this.#ended) this.#waiting ??= this.#deps.clock.after(REPORT_MS, () => this.#report());
  }

  end(): void {
    this.#ended = true;
    this.#waiting?.();
  }

  #count(subject: Subject, id: string, end: keyof Tally, at: number): void {
    let period = subject.periods.at(-1);
    if (!period || Math.abs(at - period.at) >= PERIOD_MS) {
      period = { at, succeeded: 0, failed: 0, before: { ...subject.total } };
      subject.periods = [...subject.periods, period].slice(-PERIODS_MAX);
    }
    period[end] += 1;
    if (end === "succeeded") return;
    subject.tasks = [...new Set([id, ...subject.tasks])].slice(0, EXAMPLES);
    if (subject.tasks.length > 1) this.wake();
  }

  #report(): void {
    const { clock, ofPeers, report } = this.#deps;
    const countsIn = (subjects: Map<string, Subject>) =>
      [...subjects.values()].flatMap((subject) => countsOf(subject, clock.now()) ?? []);
    // After an outage, a tag without further attempts would stand out against the later successes.
    for (const [key, subject] of this.#shared) {
      const counts = countsOf(subject, clock.now());
      const isOutage = counts && counts.othersFailed > Math.max(2, counts.othersSucceeded);
      if (!counts?.failed || isOutage) this.#shared.delete(key);
    }
    const shared = countsIn(this.#shared).filter(({ failed }) => failed > 1);
    const all = [...countsIn(this.#types), ...shared.sort((a, b) => b.failed - a.failed)];
    const failing = new Set([...all, ...ofPeers()].filter(keepsFailing).map(({ name }) => name));
    const rows = all
      .filter(({ name }) => failing.has(name))
      .slice(0, ROWS_MAX)
      // A tag may name a person.
      .map((row) => (row.tag === undefined ? row : { ...row, tag: digestOf(row.tag) }));
    const text = JSON.stringify(rows);
    if (text !== this.#reported) report(rows.length > 0 ? rows : undefined);
    this.#reported = text;
    this.#waiting = undefined;
    if (failing.size > 0) this.wake();
  }
}

function countsOf(subject: Subject, now: number): OutcomeCounts | undefined {
  const { name, shares, total, tasks } = subject;
  const kept = subject.periods.filter(({ at }) => Math.abs(now - at) < KEPT_MS);
  // A worker with fewer attempts would still count an outage that the others have forgotten.
  const recovered = kept.slice(kept.findLastIndex(({ failed }) => failed > 0) + 1);
  const periods = recovered.length >= RECOVERED_PERIODS ? recovered : kept;
  const [first] = periods;
  if (!first) return undefined;
  const sum = (end: keyof Tally) => periods.reduce((all, period) => all + period[end], 0);
  const [succeeded, failed] = [sum("succeeded"), sum("failed")];
  // Successes from before the first failure would make the start of an outage look like a cluster.
  const start = periods.findIndex((period) => period.failed > 0);
  const since = start < 0 ? [] : periods.slice(start);
  const others = (end: keyof Tally) =>
    since.reduce((all, period) => all - period[end], total[end] - (since[0]?.before ?? total)[end]);
  return {
    name,
    ...shares,
    succeeded,
    failed,
    tasks: recovered.length >= RECOVERING_PERIODS ? [] : tasks.slice(0, failed),
    othersSucceeded: others("succeeded"),
    othersFailed: others("failed"),
    failedAt: since[0]?.at ?? 0,
    succeededAt: periods.findLast((period) => period.succeeded > 0)?.at ?? 0,
  };
}
