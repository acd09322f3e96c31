/**
 * Writes the progress record of one attempt, at most once per {@link PERIOD_MS}.
 *
 * A handler may call `ctx.progress` as often as it likes, because only the latest report is kept.
 * The first one is written at once, later ones when the period is over, one write at a time. Each
 * write applies only while the attempt holds its task. If the last report is not confirmed when the
 * attempt ends, the outcome's commit includes it. So the last report is always stored, and none is
 * written after the outcome.
 *
 * The record has three other sources:
 *
 * - Until the handler reports a percentage, that of its ended steps is used, flagged as `bySteps`
 *   (`steps/step-progress.ts`).
 * - It names the agent that runs the task's call.
 * - Its field `awake` says what a workflow waits for while its handler stays in memory. The
 *   outcome's commit does not include that.
 *
 * While the store is unavailable, a report is kept and retried after the next period. If the store
 * refuses one, the attempt has lost its task, and `onStale` is called.
 */

import { isDeepStrictEqual } from "node:util";
import type { Runtime } from "../../base/async/loop.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import type { HeldAttempt } from "../../task/attempts/attempt.ts";
import {
  clampPercent,
  detailOf,
  percentIn,
  progressPart,
  progressWrite,
  type StepsProgress,
} from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import type { AwakeWaitRecord } from "../../task/records/entry-records.ts";
import type { ProgressRecord } from "../../task/records/records.ts";

const PERIOD_MS = 250;
/** An agent call that is shorter than this gets no extra write to name its agent. */
const NAME_AGENT_AFTER_MS = 1_000;

/** Commits a record, and resolves to whether it was stored. */
type Commit = (record: ProgressRecord) => Promise<boolean>;

/** Writes the progress of one attempt. */
export class ProgressReporter {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #owner: HeldAttempt;
  readonly #onStale: () => void;
  #latest: ProgressRecord | undefined;
  #hasOwnPercent = false;
  /** Set from the start of a replay until its first percentage: `advance` then starts at 0. */
  #countsFromZero = false;
  #unstored: ProgressRecord | undefined;
  /** How many reports the handler has made, without repeats, and how many of them are stored. */
  #reportCount = 0;
  #storedReportCount = 0;
  /** What the workflow waits for now. */
  #wait: AwakeWaitRecord | undefined;
  #storedWait: AwakeWaitRecord | undefined | "unknown";
  #lastStored: ProgressRecord | undefined;
  #writing: Promise<void> | undefined;
  #cancelTimer: CancelTimer | undefined;
  #closed = false;
  #agent: string | undefined;
  #cancelNameAgent: CancelTimer | undefined;

  constructor(store: Store, runtime: Runtime, held: HeldAttempt, onStale: () => void) {
    this.#store = store;
    this.#runtime = runtime;
    this.#owner = held;
    this.#onStale = onStale;
  }

  /**
   * Notes a report; see `TaskContext.progress`. With `isRepeat`, a replay is repeating a report
   * that an earlier call of the handler has written, so it is remembered but not written.
   */
  set(percent: number | undefined, rawDetail: unknown, isRepeat = false): void {
    const detail = detailOf(rawDetail);
    if (this.#closed) return;
    this.#hasOwnPercent ||= percent !== undefined;
    this.#countsFromZero &&= percent === undefined;
    const earlierNewReport =
      this.#storedReportCount < this.#reportCount ? this.#unstored : undefined;
    const maps = this.#latest?.maps;
    this.#setLatest({
      percent: clampPercent(percent ?? this.#latest?.percent ?? 0),
      ...(!this.#hasOwnPercent && { bySteps: 1, ...(maps && { maps }) }),
      ...(detail !== undefined && { detail }),
    });
    if (isRepeat) {
      // A repeat must not be written, but a new report before it that is still unstored must be.
      this.#unstored = earlierNewReport;
      return;
    }
    this.#reportCount += 1;
    this.#writeSoon();
  }

  /**
   * Sets the progress from the task's steps, now or with the outcome. Returns false and does
   * nothing if the handler has reported its own.
   */
  setBySteps({ percent, maps }: StepsProgress, writesNow: boolean): boolean {
    if (this.#hasOwnPercent || this.#closed) return false;
    const isSame =
      this.#latest?.percent === clampPercent(percent) && isDeepStrictEqual(this.#latest.maps, maps);
    if (this.#latest?.bySteps && isSame) return true;
    const { detail } = this.#latest ?? {};
    const report = { percent: clampPercent(percent), bySteps: 1, ...(maps && { maps }) } as const;
    this.#setLatest(detail === undefined ? report : { ...report, detail });
    if (writesNow) this.#writeSoon();
    return true;
  }

  /**
   * Notes which agent has the task. The name is written with the next report, or after
   * {@link NAME_AGENT_AFTER_MS} if no report comes first.
   */
  setAgent(agent: string): void {
    if (this.#closed) return;
    this.#agent = agent;
    this.#cancelNameAgent ??= this.#runtime.clock.after(
      NAME_AGENT_AFTER_MS,
      () => void this.#nameAgent(),
    );
  }

  /** Notes what the workflow waits for; `undefined` when it continues. */
  setWait(wait: Omit<AwakeWaitRecord, "takenAt"> | undefined): void {
    this.#wait = wait && { ...wait, takenAt: this.#owner.attempt.state.takenAt ?? 0 };
    this.#writeSoon();
  }

  /** Writes the agent's name. `silent` marks a record that has no progress to show. */
  async #nameAgent(): Promise<void> {
    const { id } = this.#owner.attempt;
    const entry = this.#latest
      ? undefined
      : await this.#store.get(taskKey(id, "progress")).catch(() => undefined);
    if (this.#closed || this.#latest?.agent === this.#agent) return;
    // Keep the progress of an earlier attempt until this attempt reports its own.
    const before = this.#latest ?? (entry && readOr(entry, decodeProgress));
    this.#setLatest(before ?? { percent: 0, silent: 1 });
    this.#writeSoon();
  }

  /** Adds `delta` to the handler's last percentage; see `TaskContext.advance`. */
  advance(delta: number, detail: unknown, isRepeat = false): void {
    const base = this.#hasOwnPercent && !this.#countsFromZero ? this.#latest : undefined;
    const percent = (base?.percent ?? 0) + (percentIn(delta) ?? 0);
    this.set(percent, detail ?? base?.detail, isRepeat);
  }

  /** The handler is called again, so {@link advance} counts from 0. */
  onHandlerRestart(): void {
    this.#countsFromZero = true;
  }

  /**
   * Stores the handler's reports now, as a workflow must before it answers a signal. This goes on
   * even if the attempt ends meanwhile. Returns `undefined` if all are stored already. `commit`
   * must check that the attempt holds its task, and retry while the store is unavailable.
   */
  flush(commit: (write: Write) => Promise<unknown>): Promise<void> | undefined {
    const reportsToStore = this.#reportCount;
    const isStored = () => this.#storedReportCount >= reportsToStore;
    const flush = async () => {
      // A write that is under way could otherwise overwrite the newer report.
      while (this.#writing && !isStored()) await this.#writing;
      if (isStored()) return;
      await this.#write(async (record) => {
        await commit(progressWrite(this.#owner.attempt.id, record));
        return true;
      });
    };
    return isStored() ? undefined : flush();
  }

  /** Stops writing. Returns the write that the outcome must include, if any. */
  close(): readonly Write[] {
    this.#closed = true;
    this.#cancelTimer?.();
    this.#cancelNameAgent?.();
    const pending = this.#unstored;
    if (pending === undefined || pending.silent) return [];
    return [progressWrite(this.#owner.attempt.id, pending)];
  }

  #setLatest(report: Omit<ProgressRecord, "attempt" | "at" | "agent">): void {
    const { attempt } = this.#owner.attempt.state;
    const agent = this.#agent === undefined ? undefined : { agent: this.#agent };
    this.#latest = { ...report, ...agent, attempt, at: this.#runtime.clock.now() };
    this.#unstored = this.#latest;
  }

  /** Writes any change, unless a write or its period is under way, whose end calls this again. */
  #writeSoon(): void {
    if (this.#closed || this.#writing || this.#cancelTimer) return;
    if (!this.#unstored && this.#wait === this.#storedWait) return;
    this.#cancelTimer = this.#runtime.clock.after(PERIOD_MS, () => {
      this.#cancelTimer = undefined;
      this.#writeSoon();
    });
    void this.#write((record) => this.#commitOnce(record));
  }

  /** The attempt has lost its task, so the store would refuse all further writes. */
  #onTaskLost(): void {
    this.#closed = true;
    this.#cancelTimer?.();
    this.#onStale();
  }

  #write(commit: Commit): Promise<void> {
    const done = () => {
      this.#writing = undefined;
      this.#writeSoon();
    };
    // If the store is unavailable, the report is kept and written after the next period.
    this.#writing = this.#save(commit).then(done, done);
    return this.#writing;
  }

  /** Commits the pending report together with `awake`, and notes what the store has now. */
  async #save(commit: Commit): Promise<void> {
    const [pending, awake, reports] = [this.#unstored, this.#wait, this.#reportCount];
    if (awake !== this.#storedWait) this.#storedWait = "unknown";
    // If only `awake` has changed, write it with the progress that is stored already.
    const report = pending ?? this.#lastStored ?? (await this.#readStored());
    const { awake: _earlier, ...fields } = report;
    if (!(await commit(awake ? { ...fields, awake } : fields))) return;
    if (this.#unstored === pending) this.#unstored = undefined;
    this.#lastStored = report;
    this.#storedWait = awake;
    this.#storedReportCount = reports;
  }

  async #commitOnce(record: ProgressRecord): Promise<boolean> {
    const { attempt } = this.#owner;
    const [result] = await this.#store.commit([progressPart(attempt, record)]);
    if (result?.applied) return true;
    if (!this.#closed && (await this.#owner.hasLostTask(attempt))) this.#onTaskLost();
    return false;
  }

  /** Reads the progress of earlier attempts, so that a write of `awake` does not erase it. */
  async #readStored(): Promise<ProgressRecord> {
    const { id, state } = this.#owner.attempt;
    const entry = await this.#store.get(taskKey(id, "progress"));
    const none = { percent: 0, silent: 1, bySteps: 1, at: this.#runtime.clock.now() } as const;
    const before: Omit<ProgressRecord, "attempt"> =
      (entry && readOr(entry, decodeProgress)) ?? none;
    const { agent: _earlier, ...report } = before;
    return { ...report, attempt: state.attempt };
  }
}
