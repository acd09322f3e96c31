/**
 * Frees the space of succeeded tasks that are kept only so that their ids stay taken (`forId`).
 * If a compaction leaves more than {@link USED_SHARE_MAX} of the store's quota in use, the oldest
 * are removed, but each stays for at least as long as a task with a generated id.
 *
 * The usage includes history, which must cost no task, and a removal frees space only once it has
 * been compacted itself. So the work goes in rounds:
 *
 * 1. A round begins at the revision at which the usage is found above the mark.
 * 2. It waits until anyone has compacted up to there, and the usage has stopped falling.
 * 3. It removes as much as was above the mark all the while.
 *
 * A usage below the mark ends the round at any point.
 */
import type { Runtime } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import { minuteOf } from "../base/time/minute.ts";
import { ID_RETENTION } from "../broker/moves/retention.ts";
import { readExpire } from "../broker/moves/sweep.ts";
import { sweepEntries } from "../broker/sweep-entries.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import type { StoreUsage } from "../store/upkeep.ts";
import { DEFAULT_RETENTION } from "../task/define/enqueue-options.ts";
import { currentRevision, historyExists } from "../task/read/current-revision.ts";
import { scanExpire } from "./expire-scan.ts";
import { type Held, heldBy } from "./keep-ledger.ts";

/** Below the share at which history is cut short and `etask doctor` warns. */
const USED_SHARE_MAX = 0.4;
/** A step ends after about this many tasks, so that its caller measures the store often. */
const STEP_TASKS = 500;
/** etcd frees the space some time after it has dropped a revision, and a usage may be 10 s old. */
const SETTLE_MS = 15_000;
const REPORT_EVERY_MS = 3_600_000;
const EXTRA_MS = ID_RETENTION.succeededMs - DEFAULT_RETENTION.succeededMs;

/** An entry of the index `expire/` whose tasks may be removed, and their number and size. */
interface Candidate extends Held {
  readonly entry: Entry;
}

interface Round {
  readonly revision: Revision;
  /** The least usage since it began. */
  leastBytes: number;
  /** After the compaction: an earlier usage to compare with, and its monotonic time. */
  settling?: { readonly usedBytes: number; readonly at: number };
  isSettled: boolean;
  removedBytes: number;
}

/** The early removals of one leader. */
export class EarlyRemoval {
  readonly #store: Store;
  readonly #runtime: Runtime;
  /** The pass over the index that is under way, and what is left of its current page. */
  #pass: AsyncGenerator<readonly Entry[], void> | undefined;
  #candidates: Candidate[] = [];
  /** Where the next pass begins. New candidates lie days ahead, so no minute is read twice. */
  #nextMinute: number;
  #round: Round | undefined;
  #reportsAt = 0;

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
    this.#nextMinute = minuteOf(runtime.clock.now());
  }

  /** Does a short piece of the work that `usage` calls for. Returns whether more may be left. */
  async step({ usedBytes, quotaBytes }: StoreUsage, signal: AbortSignal): Promise<boolean> {
    const markBytes = USED_SHARE_MAX * quotaBytes;
    if (usedBytes <= markBytes) return this.#endRound();
    this.#round ??= await this.#beginRound(usedBytes);
    const round = this.#round;
    round.leastBytes = Math.min(round.leastBytes, usedBytes);
    round.isSettled ||= await this.#hasSettled(round, usedBytes);
    if (!round.isSettled) return false;

    const excessBytes = round.leastBytes - markBytes - round.removedBytes;
    if (excessBytes <= 0) return this.#endRound();
    if (this.#candidates.length === 0) return (await this.#readPage()) || this.#endRound();
    round.removedBytes += await this.#remove(this.#takeOldest(excessBytes), signal);
    const now = this.#runtime.clock.monotonic();
    if (now >= this.#reportsAt) {
      this.#reportsAt = now + REPORT_EVERY_MS;
      publish("etask:beat:removed-early", { usedBytes, quotaBytes });
    }
    return true;
  }

  async #beginRound(usedBytes: number): Promise<Round> {
    const revision = await currentRevision(this.#store);
    return { revision, leastBytes: usedBytes, isSettled: false, removedBytes: 0 };
  }

  #endRound(): false {
    this.#round = undefined;
    return false;
  }

  /** Whether the history before the round is compacted, and the usage no longer falls. */
  async #hasSettled(round: Round, usedBytes: number): Promise<boolean> {
    const now = this.#runtime.clock.monotonic();
    const { settling } = round;
    // A compaction keeps its own revision, and a full store may never get a later one.
    const before = Math.max(1, round.revision - 1);
    if (!settling && (await historyExists(this.#store, before))) return false;
    if (settling && now - settling.at < SETTLE_MS) return false;
    if (settling && usedBytes >= settling.usedBytes) return true;
    round.settling = { usedBytes, at: now };
    return false;
  }

  /** Reads the next page of candidates. Returns false if all that are old enough have been read. */
  async #readPage(): Promise<boolean> {
    if (!this.#pass) {
      const until = minuteOf(this.#runtime.clock.now() + EXTRA_MS);
      if (until <= this.#nextMinute) return false;
      this.#pass = scanExpire(this.#store, this.#nextMinute, until);
      this.#nextMinute = until;
    }
    const { done, value: entries } = await this.#pass.next();
    if (done) this.#pass = undefined;
    else this.#candidates = entries.flatMap(candidatesIn);
    return true;
  }

  #takeOldest(excessBytes: number): Candidate[] {
    let [taken, count, bytes] = [0, 0, 0];
    for (const candidate of this.#candidates) {
      if (count >= STEP_TASKS || bytes >= excessBytes) break;
      taken += 1;
      count += candidate.count;
      bytes += candidate.bytes;
    }
    return this.#candidates.splice(0, taken);
  }

  /** Returns the size of what it has removed. */
  async #remove(chosen: readonly Candidate[], signal: AbortSignal): Promise<number> {
    const entries = chosen.map(({ entry }) => entry);
    const swept = new Set(await sweepEntries(this.#store, this.#runtime, entries, signal));
    const removed = chosen.filter(({ entry }) => swept.has(entry));
    return removed.reduce((sum, { bytes }) => sum + bytes, 0);
  }
}

function candidatesIn(entry: Entry): Candidate[] {
  const record = readExpire(entry.value);
  return record?.forId ? [{ entry, ...heldBy(record) }] : [];
}
