/**
 * Writes the progress of one attempt, at most once per {@link PERIOD_MS}.
 *
 * A handler may report as often as it likes, because only the latest report is kept. The first one
 * is written at once, later ones when the period is over, one write at a time. All writes are
 * guarded by the attempt's fence, and the outcome includes the last report if it is not confirmed
 * by then. So the last report is always stored, and none is written after the outcome. Until the
 * handler reports progress, the progress may come from its steps (`steps/step-progress.ts`).
 *
 * An answer to a signal does not wait for the period: it flushes the reports before it.
 *
 * The record also says what a workflow waits for while it is awake. No outcome includes that.
 *
 * While the store is unavailable, a report is kept and retried after the next period. If the store
 * refuses one, the attempt has lost its task, and `onStale` is called.
 */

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
} from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import type { AwakeRecord } from "../../task/records/entry-records.ts";
import type { ProgressRecord } from "../../task/records/records.ts";

const PERIOD_MS = 250;
/** An agent call that is shorter than this gets no extra write to name its agent. */
const CALL_MS = 1_000;

/** Commits a record, and resolves to whether it was stored. */
type Commit = (record: ProgressRecord) => Promise<boolean>;

/** Writes the progress of one attempt. */
export class ProgressReporter {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #held: HeldAttempt;
  readonly #onStale: () => void;
  #latest: ProgressRecord | undefined;
  #hasOwnReport = false;
  #countsFromZero = false;
  /** The report that has yet to be stored. */
  #pending: ProgressRecord | undefined;
  /** How many new reports the handler has made, and how many of them the stored one covers. */
  #reports = 0;
  #storedReports = 0;
  #awake: AwakeRecord | undefined;
  /** The wait that the store has; `null` while that is unknown. */
  #storedAwake: AwakeRecord | undefined | null;
  /** The report in the last confirmed write. */
  #stored: ProgressRecord | undefined;
  #writing: Promise<void> | undefined;
  #cancelTimer: CancelTimer | undefined;
  #closed = false;
  #agent: string | undefined;
  #cancelCall: CancelTimer | undefined;

  constructor(store: Store, runtime: Runtime, held: HeldAttempt, onStale: () => void) {
    this.#store = store;
    this.#runtime = runtime;
    this.#held = held;
    this.#onStale = onStale;
  }

  /** Takes a report; see `TaskContext.progress`. `isRepeat`: an earlier call has written it. */
  set(percent: number | undefined, given: unknown, isRepeat = false): void {
    const detail = detailOf(given);
    if (this.#closed) return;
    this.#hasOwnReport ||= percent !== undefined;
    this.#countsFromZero &&= percent === undefined;
    const unstored = this.#storedReports < this.#reports ? this.#pending : undefined;
    this.#note({
      percent: clampPercent(percent ?? this.#latest?.percent ?? 0),
      ...(!this.#hasOwnReport && { bySteps: 1 }),
      ...(detail !== undefined && { detail }),
    });
    if (isRepeat) {
      this.#pending = unstored;
      return;
    }
    this.#reports += 1;
    this.#writeSoon();
  }

  /**
   * Sets the progress from the task's steps, unless the handler has reported its own. With `goesOn`
   * it is written now, otherwise with the outcome. Returns whether the value was used.
   */
  setBySteps(percent: number, goesOn: boolean): boolean {
    if (this.#hasOwnReport || this.#closed) return false;
    if (this.#latest?.bySteps && this.#latest.percent === clampPercent(percent)) return true;
    const { detail } = this.#latest ?? {};
    const report = { percent: clampPercent(percent), bySteps: 1 } as const;
    this.#note(detail === undefined ? report : { ...report, detail });
    if (goesOn) this.#writeSoon();
    return true;
  }

  /**
   * Notes which agent has the task. The name is written with the next report, or after
   * {@link CALL_MS} if no report comes first.
   */
  calledAt(agent: string): void {
    if (this.#closed) return;
    this.#agent = agent;
    this.#cancelCall ??= this.#runtime.clock.after(CALL_MS, () => void this.#nameAgent());
  }

  /** Notes what the workflow waits for; `undefined`: it goes on. */
  waits(wait: Omit<AwakeRecord, "takenAt"> | undefined): void {
    this.#awake = wait && { ...wait, takenAt: this.#held.attempt.state.takenAt ?? 0 };
    this.#writeSoon();
  }

  async #nameAgent(): Promise<void> {
    const { id } = this.#held.attempt;
    const entry = this.#latest
      ? undefined
      : await this.#store.get(taskKey(id, "progress")).catch(() => undefined);
    if (this.#closed || this.#latest?.agent === this.#agent) return;
    // Keep the progress of an earlier attempt until this attempt reports its own.
    const before = this.#latest ?? (entry && readOr(entry, decodeProgress));
    this.#note(before ?? { percent: 0, silent: 1 });
    this.#writeSoon();
  }

  /** Takes a report relative to the last one; see `TaskContext.advance`. */
  advance(delta: number, detail: unknown, isRepeat = false): void {
    const own = this.#hasOwnReport && !this.#countsFromZero ? this.#latest : undefined;
    const percent = (own?.percent ?? 0) + (percentIn(delta) ?? 0);
    this.set(percent, detail ?? own?.detail, isRepeat);
  }

  /** The handler is called again, so {@link advance} counts from 0. */
  again(): void {
    this.#countsFromZero = true;
  }

  /**
   * Stores the handler's reports so far, even if the attempt ends meanwhile; `undefined` if they
   * are stored. `commit` must add the fence, and retry while the store is unavailable.
   */
  flush(commit: (write: Write) => Promise<unknown>): Promise<void> | undefined {
    const wanted = this.#reports;
    const isStored = () => this.#storedReports >= wanted;
    const flush = async () => {
      // A write that is under way could otherwise overwrite the newer report.
      while (this.#writing && !isStored()) await this.#writing;
      if (isStored()) return;
      await this.#write(async (record) => {
        await commit(progressWrite(this.#held.attempt.id, record));
        return true;
      });
    };
    return isStored() ? undefined : flush();
  }

  /** Stops writing. Returns the write that the outcome must include, if any. */
  close(): readonly Write[] {
    this.#closed = true;
    this.#cancelTimer?.();
    this.#cancelCall?.();
    const pending = this.#pending;
    if (pending === undefined || pending.silent) return [];
    return [progressWrite(this.#held.attempt.id, pending)];
  }

  #note(report: Omit<ProgressRecord, "attempt" | "at" | "agent">): void {
    const { attempt } = this.#held.attempt.state;
    const agent = this.#agent === undefined ? undefined : { agent: this.#agent };
    this.#latest = { ...report, ...agent, attempt, at: this.#runtime.clock.now() };
    this.#pending = this.#latest;
  }

  #writeSoon(): void {
    if (this.#closed || this.#writing || this.#cancelTimer) return;
    if (!this.#pending && this.#awake === this.#storedAwake) return;
    this.#cancelTimer = this.#runtime.clock.after(PERIOD_MS, () => {
      this.#cancelTimer = undefined;
      this.#writeSoon();
    });
    void this.#write((record) => this.#commitOnce(record));
  }

  /** The attempt has lost its task, so the store would refuse all further writes. */
  #lose(): void {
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

  async #save(commit: Commit): Promise<void> {
    const [pending, awake, reports] = [this.#pending, this.#awake, this.#reports];
    if (awake !== this.#storedAwake) this.#storedAwake = null;
    const report = pending ?? this.#stored ?? (await this.#readStored());
    const { awake: _earlier, ...own } = report;
    if (!(await commit(awake ? { ...own, awake } : own))) return;
    if (this.#pending === pending) this.#pending = undefined;
    this.#stored = report;
    this.#storedAwake = awake;
    this.#storedReports = reports;
  }

  async #commitOnce(record: ProgressRecord): Promise<boolean> {
    const { attempt } = this.#held;
    const [result] = await this.#store.commit([progressPart(attempt, record)]);
    if (result?.applied) return true;
    if (!this.#closed && (await this.#held.lostBy(attempt))) this.#lose();
    return false;
  }

  /** The progress of earlier attempts, which a wait must not hide. */
  async #readStored(): Promise<ProgressRecord> {
    const { id, state } = this.#held.attempt;
    const entry = await this.#store.get(taskKey(id, "progress"));
    const none = { percent: 0, silent: 1, bySteps: 1, at: this.#runtime.clock.now() } as const;
    const before: Omit<ProgressRecord, "attempt"> =
      (entry && readOr(entry, decodeProgress)) ?? none;
    const { agent: _earlier, ...report } = before;
    return { ...report, attempt: state.attempt };
  }
}
