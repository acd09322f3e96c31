/**
 * Checks that every end, report and piece of log comes from the attempt that holds the task at that
 * moment, and has that attempt's content.
 *
 * Handlers put the fence and number of their attempt into their results, errors, reports and logs.
 * So the store's content can be compared with the attempt that held the task when it was written,
 * whatever the writing code believed.
 */

import { isDeepStrictEqual } from "node:util";
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { isUndoing } from "../../src/task/records/current.ts";
import { decodeLog, decodeProgress } from "../../src/task/records/decode.ts";
import type { ProgressRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Origin } from "../world/handlers.ts";
import { DECLARED } from "../world/handlers.ts";
import type { Ledger, Run } from "../world/ledger.ts";
import type { Finding, Invariant } from "./finding.ts";
import type { HistoryCheck } from "./history-check.ts";
import { beginsUndo, isNoted, type TaskStep } from "./task-step.ts";

/** The attempt that holds a task. */
interface Holder {
  readonly fence: number;
  readonly attempt: number;
  readonly worker: string;
}

const SAYS = /fence=(\d+) attempt=(\d+)/;

/** Checks writes of attempts. */
export class AttemptCheck {
  readonly findings: Finding[] = [];
  readonly #history: HistoryCheck;
  readonly #ledger: Ledger;
  readonly #holders = new Map<string, Holder>();
  /** Tasks that sleep between two steps. */
  readonly #asleep = new Set<string>();
  /** The last report of each task that has a late result. */
  readonly #besideLateResult = new Map<string, ProgressRecord>();
  /** Takes of tasks whose definition has not been applied yet. */
  readonly #undefined = new Set<string>();
  /** Tasks with a pending cancel. */
  readonly #wanted = new Set<string>();
  /** Every take by task and fence, with how often a handler was started for it, and may be. */
  readonly #takes = new Map<string, { starts: number; allowed: number }>();

  constructor(history: HistoryCheck, ledger: Ledger) {
    this.#history = history;
    this.#ledger = ledger;
  }

  /** Number of attempts so far. */
  get takes(): number {
    return this.#takes.size;
  }

  /** Checks one revision, which `HistoryCheck` has replayed already. */
  step({ revision, events }: WatchBatch, steps: readonly TaskStep[]): void {
    for (const event of events) if (event.type === "put") this.#checkReport(event);
    const wanted = new Set(this.#wanted);
    for (const event of events) this.#noteWish(event);
    for (const step of steps) {
      if (isNoted(step) && step.isAtNode) this.#allowContinuing(step.id);
      if (isNoted(step)) continue;
      if (wanted.has(step.id)) this.#checkWish(step);
      this.#checkRetention(step);
      const holder = this.#holders.get(step.id);
      if (holder) this.#checkEnd(step, holder);
      const { next, id } = step;
      if (next?.asleep) this.#asleep.add(id);
      else this.#asleep.delete(id);
      if (next?.state === "running") {
        const { attempt, worker = "" } = next;
        this.#holders.set(id, { fence: revision, attempt, worker });
        this.#takes.set(`${id}@${revision}`, { starts: 0, allowed: 1 });
        if (step.task.spec?.name === DECLARED && step.task.spec.byName)
          this.#undefined.add(`${id}@${revision}`);
      } else this.#holders.delete(id);
    }
  }

  /**
   * An attempt that is left at a node may be continued by its own worker, once. The simulation has
   * reported the earlier starts by now; a storm reports all starts after the whole history.
   */
  #allowContinuing(id: string): void {
    const take = this.#takes.get(`${id}@${this.#holders.get(id)?.fence}`);
    if (take) take.allowed = (take.starts || take.allowed) + 1;
  }

  #noteWish({ type, key }: WatchEvent): void {
    const parsed = parseTaskKey(key);
    if (parsed?.part !== "cancel") return;
    if (type === "put") this.#wanted.add(parsed.id);
    else this.#wanted.delete(parsed.id);
  }

  /** A running task with a pending cancel must not wait again, except for its undo. */
  #checkWish({ revision, id, before, next }: TaskStep): void {
    const waits = next?.state === "pending" || next?.state === "scheduled";
    if (before?.state !== "running" || !waits || beginsUndo(before, next)) return;
    this.#find("I3", revision, id, "it waits again although somebody wants it cancelled");
  }

  /** An ended task is kept for as long as its enqueue has requested. */
  #checkRetention({ revision, id, next, task }: TaskStep): void {
    const { retention } = task.spec ?? {};
    if (!retention || !next || !isFinal(next.state)) return;
    const keptMs = (next.expireAt ?? 0) - next.at;
    const askedMs = next.state === "succeeded" ? retention.succeededMs : retention.failedMs;
    if (keptMs === askedMs) return;
    this.#find("I14", revision, id, `it is kept for ${keptMs} ms instead of ${askedMs}`);
  }

  /** A handler starts: at most once for each take. */
  started({ id, fence, attempt, given, byHand }: Run): void {
    if (given?.spoilt) this.#find("I6", fence, id, "its input was changed by an earlier attempt");
    const find = (what: string) => this.#find("I7", fence, id, what);
    const take = this.#takes.get(`${id}@${fence}`);
    if (!byHand && this.#undefined.has(`${id}@${fence}`)) {
      this.#find("W8", fence, id, "a handler was started without the limits of its definition");
    }
    if (!take) {
      find("a handler was started without a take");
      return;
    }
    take.starts += 1;
    if (take.starts > take.allowed) find(`a handler was started twice for attempt ${attempt}`);
  }

  /** A report must come from the attempt that holds the task. */
  #checkReport(event: WatchEvent & { type: "put" }): void {
    const { key, entry, modRevision } = event;
    const parsed = parseTaskKey(key);
    if (parsed?.part === "progress") {
      const progress = decodeProgress(entry.value);
      // The marker of a removal is no report.
      if (progress.removing !== undefined || this.#movesLateResult(parsed.id, progress)) return;
      const { attempt, detail, bySteps } = progress;
      // While the task sleeps, its progress is written by those who end its steps.
      if (bySteps && this.#asleep.has(parsed.id)) return;
      const fence = (detail as { fence?: number } | undefined)?.fence;
      this.#expectHolder(modRevision, parsed.id, "a report", { attempt, fence });
      return;
    }
    const logged = /^log\/(.+)#\d$/.exec(key)?.[1];
    if (logged === undefined) return;
    const [, attempt = 0, text = ""] = decodeLog(entry.value).lines.at(-1) ?? [];
    const fence = SAYS.exec(text)?.[1];
    const said = { attempt, fence: fence === undefined ? undefined : Number(fence) };
    this.#expectHolder(modRevision, logged, "a log", said);
  }

  /** A late result shares the report's key. A retry removes it, and leaves the report as it was. */
  #movesLateResult(id: string, { late, lateCall: _, ...report }: ProgressRecord): boolean {
    const before = this.#besideLateResult.get(id);
    if (late) this.#besideLateResult.set(id, report);
    else this.#besideLateResult.delete(id);
    return late !== undefined || isDeepStrictEqual(before, report);
  }

  #expectHolder(
    revision: number,
    id: string,
    what: string,
    said: { readonly attempt: number; readonly fence: number | undefined },
  ): void {
    const holder = this.#holders.get(id);
    if (!holder) this.#find("I5", revision, id, `${what} was written while it did not run`);
    else if (said.attempt !== holder.attempt || (said.fence ?? holder.fence) !== holder.fence) {
      const { fence, attempt } = holder;
      const whose = `attempt ${said.attempt} (fence ${said.fence})`;
      this.#find("I5", revision, id, `${what} of ${whose}; attempt ${attempt} (${fence}) holds it`);
    }
  }

  #checkEnd({ revision, id, before, next, task }: TaskStep, holder: Holder): void {
    // If a handler runs several times in an attempt, its results do not identify the attempt.
    if (before?.state !== "running" || !next || task.spec?.chunk) return;
    const find = (invariant: Invariant, what: string) => this.#find(invariant, revision, id, what);
    if (next.state === "succeeded") {
      // The result of a hook is not stored.
      if (!task.spec?.hookOf) this.#checkResult(revision, id, next.result, holder);
      return;
    }
    const text = next.error?.message ?? next.waitsFor ?? "";
    const [, fence, attempt] = SAYS.exec(text) ?? [];
    // The failure of a step quotes the attempt of that step.
    if (fence !== undefined && next.error !== before.error && next.error?.code !== "STEP_FAILED") {
      const own = Number(fence) === holder.fence && Number(attempt) === holder.attempt;
      // The undos end with the error that began them, also after a rescue.
      const isCause = isUndoing(before) && Number(fence) < holder.fence;
      if (!own && !isCause)
        find("I5", `attempt ${attempt} (fence ${fence}) ended attempt ${holder.attempt}`);
    }
    if (next.reason === "invalid") find("I6", "it failed as invalid although it is valid");
    const rescued = next.by !== undefined && next.by !== before.by;
    // After its undos, a workflow ends with the reason for which they began.
    const endsAsLost = next.reason === "worker-lost" && !isUndoing(before);
    const lost = (next.lost ?? 0) > (before.lost ?? 0) || endsAsLost;
    if ((rescued || lost) && this.#history.isAlive(holder.worker)) {
      find("I4", `it was taken from ${holder.worker}, which is still registered`);
    }
  }

  #checkResult(revision: number, id: string, result: unknown, holder: Holder): void {
    const { fence, attempt } = (result ?? {}) as Partial<Origin>;
    if (fence !== holder.fence || attempt !== holder.attempt) {
      const whose = `attempt ${attempt} (fence ${fence})`;
      this.#find("I5", revision, id, `${whose} ended attempt ${holder.attempt} (${holder.fence})`);
      return;
    }
    const run = this.#ledger.lastRun(id, fence);
    if (run?.result === JSON.stringify(result)) return;
    this.#find("I6", revision, id, `its result is not what its handler returned: ${run?.result}`);
  }

  #find(invariant: Invariant, revision: number, subject: string, what: string): void {
    this.findings.push({ invariant, revision, subject, what });
  }
}
