/**
 * Frees the space of succeeded tasks that are kept only so that their ids stay taken (`forId`).
 * While more than {@link USED_SHARE_MAX} of the store's quota is used, the oldest are removed, but
 * each stays for at least as long as a task with a generated id.
 *
 * A removal frees space only once the history has been compacted. Until then its bytes count as
 * free, or each measurement would remove the same excess again.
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
/** Beyond this many removals that await a compaction, the latest are counted as one. */
const REMOVALS_MAX = 200;
const REPORT_EVERY_MS = 3_600_000;
const EXTRA_MS = ID_RETENTION.succeededMs - DEFAULT_RETENTION.succeededMs;

/** An entry of the index `expire/` whose tasks may be removed, and their number and size. */
interface Candidate extends Held {
  readonly entry: Entry;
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
  /** The removals whose space the history still holds, oldest first. */
  readonly #uncompacted: { readonly revision: Revision; readonly bytes: number }[] = [];
  #reportsAt = 0;

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
    this.#nextMinute = minuteOf(runtime.clock.now());
  }

  /** Does a short piece of the work that `usage` calls for. Returns whether more may be left. */
  async step({ usedBytes, quotaBytes }: StoreUsage, signal: AbortSignal): Promise<boolean> {
    const overBytes = usedBytes - USED_SHARE_MAX * quotaBytes;
    if (overBytes <= 0) return false;
    // After a compaction, `usage` may be out of date.
    if (await this.#forgetCompacted()) return false;
    const excessBytes = overBytes - bytesOf(this.#uncompacted);
    if (excessBytes <= 0) return false;
    if (this.#candidates.length === 0) return this.#readPage();
    await this.#remove(this.#takeOldest(excessBytes), signal);
    const now = this.#runtime.clock.monotonic();
    if (now >= this.#reportsAt) {
      this.#reportsAt = now + REPORT_EVERY_MS;
      publish("etask:beat:removed-early", { usedBytes, quotaBytes });
    }
    return true;
  }

  /** Returns whether the space of any removal has been freed. */
  async #forgetCompacted(): Promise<boolean> {
    const removals = this.#uncompacted;
    const count = removals.length;
    while (removals[0] && !(await historyExists(this.#store, removals[0].revision))) {
      removals.shift();
    }
    return removals.length < count;
  }

  /** Reads the next page of candidates. Returns false at the end of a pass. */
  async #readPage(): Promise<boolean> {
    if (!this.#pass) {
      const until = minuteOf(this.#runtime.clock.now() + EXTRA_MS);
      this.#pass = scanExpire(this.#store, this.#nextMinute, until);
      this.#nextMinute = until;
    }
    const { done, value: entries } = await this.#pass.next();
    if (done) this.#pass = undefined;
    else this.#candidates = entries.flatMap(candidatesIn);
    return !done;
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

  async #remove(chosen: readonly Candidate[], signal: AbortSignal): Promise<void> {
    const entries = chosen.map(({ entry }) => entry);
    const swept = new Set(await sweepEntries(this.#store, this.#runtime, entries, signal));
    const removed = chosen.filter(({ entry }) => swept.has(entry));
    const merged = this.#uncompacted.splice(REMOVALS_MAX - 1);
    const revision = await currentRevision(this.#store);
    this.#uncompacted.push({ revision, bytes: bytesOf(merged) + bytesOf(removed) });
  }
}

function bytesOf(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}

function candidatesIn(entry: Entry): Candidate[] {
  const record = readExpire(entry.value);
  return record?.forId ? [{ entry, ...heldBy(record) }] : [];
}
