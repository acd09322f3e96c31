/**
 * Tells a worker, or a loop of the Beat, which stages of work the store has space for
 * (`stages.ts`).
 *
 * A worker can fill a small quota between two polls. So the gauge counts the bytes that go through
 * {@link SpaceGauge.guard}, adds them to its last measurement, and holds back commits once they
 * exceed {@link UNMEASURED_SHARE_MAX} of the free space. It measures only while its owner writes,
 * or while the store is nearly full.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import type { Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { adjustAdmission, CLOSE_SHARE } from "./admission.ts";
import { fitsFile, isBelowMark, reserveEndOf, type SpaceReading, type Stage } from "./stages.ts";

/** How often whoever waits for space checks again. */
export const SPACE_POLL_MS = 1_000;
/** A write causes a measurement if the last one is older. */
const READING_MS_MAX = 5_000;
const WITHOUT_QUOTA_MS = 60_000;
/** A server that does not answer delays the first task by at most this long. */
const FIRST_READING_MS_MAX = 1_000;
/** etcd's figures include a write after at most 100 ms. */
const SETTLE_MS = 120;
/** Small enough for several processes that write at once, each unseen by the others. */
const UNMEASURED_SHARE_MAX = 1 / 16;
/** After a long silence, others may have used all but this share of the quota. */
const ASSUMED_FREE_SHARE = 0.05;
/** What etcd stores with each put or deletion, besides key and value. */
const WRITE_OVERHEAD_BYTES = 100;

/**
 * A compaction rewrites the pages of recent writes, and with large values it finds few free places
 * for them. So this share of what the store has grown by within that time counts twice.
 */
const WASTE_SHARE = 0.25;
const UNCOMPACTED_MS = 45_000;

interface Sample {
  /** By the monotonic clock. */
  readonly at: number;
  readonly usedBytes: number;
}

/** The space in a store, as one writer knows it. */
export class SpaceGauge {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #owner: string;
  readonly #mayHaveQuota: boolean;
  /** `undefined` if the store has no quota, or has not answered yet. */
  #reading: SpaceReading | undefined;
  #isKnown: boolean;
  #unmeasuredBytes = 0;
  #waitingCommits = 0;
  /** Recent measurements with no lower one after them, oldest first. */
  #lows: readonly Sample[] = [];
  /** By how much the next compactions may enlarge the file. */
  #wasteBytes = 0;
  /** By the monotonic clock. */
  #staleAt = 0;
  /** The reading is from before a time without writes. */
  #wasSilent = false;
  #measuring: Promise<void> | undefined;

  /** `owner` names the worker or Beat. */
  constructor(store: Store, runtime: Runtime, owner: string) {
    this.#store = store;
    this.#runtime = runtime;
    this.#owner = owner;
    this.#mayHaveQuota = store.upkeep !== undefined && !store.upkeep.isUnlimited;
    this.#isKnown = !this.#mayHaveQuota;
  }

  /** Whether the store refuses new tasks, or is about to. */
  get isNearlyFull(): boolean {
    if (!this.#reading) return false;
    const { closedAtBytes, usedBytes, quotaBytes } = this.#reading;
    return closedAtBytes !== undefined || usedBytes + this.#wasteBytes >= CLOSE_SHARE * quotaBytes;
  }

  /**
   * Whether work of this stage may go on. False before the first measurement. A refusal causes
   * another measurement, so a caller that waits only has to ask again.
   */
  allows(stage: Stage, moreBytes = 0): boolean {
    const reading = this.#reading;
    const hasSpace = reading ? this.#hasSpace(reading, stage, moreBytes) : this.#isKnown;
    if (!hasSpace) void this.#measure();
    return hasSpace;
  }

  #hasSpace(reading: SpaceReading, stage: Stage, moreBytes: number): boolean {
    // New work would only add to the commits that wait.
    if (stage === "begin" && this.#waitingCommits > 0) return false;
    const bytes = this.#unmeasuredBytes + moreBytes;
    return isBelowMark(stage, reading, bytes + this.#wasteBytes) && fitsFile(reading, bytes);
  }

  /** Counts bytes that are written past {@link guard}, if they fit at this stage. Never waits. */
  claim(stage: Stage, bytes: number): boolean {
    if (!this.#mayHaveQuota) return true;
    const fits = this.#fits(bytes) && this.allows(stage, bytes);
    if (fits) this.#count(bytes);
    return fits;
  }

  /**
   * Resolves after the next measurement, and starts one if any work may be waiting for it.
   * `undefined` if there is nothing to wait for. Never rejects.
   */
  nextReading(): Promise<void> | undefined {
    return this.isNearlyFull || !this.allows("queue") || !this.allows("begin")
      ? this.#measure()
      : this.#measuring;
  }

  /** Resolves when there is a measurement that {@link allows} can use. */
  async untilKnown(): Promise<void> {
    if (!this.#isKnown) await this.#measure();
  }

  /** Returns `store` with commits that wait for space. Once `ends` aborts, they go ahead. */
  guard(store: Store, ends: AbortSignal): Store {
    if (!this.#mayHaveQuota) return store;
    return new GuardedStore(store, (parts) => this.#admit(parts, ends));
  }

  /** Returns `store` with commits that are counted, but never wait. */
  counting(store: Store): Store {
    if (!this.#mayHaveQuota) return store;
    return new GuardedStore(store, (parts) => void this.#count(storedBytes(parts)));
  }

  /** Counts a commit, after a wait if it has to. Deletions never wait, since they free space. */
  #admit(parts: readonly Part[], ends: AbortSignal): Promise<void> | undefined {
    const bytes = storedBytes(parts);
    if (!this.#fits(bytes) && !ends.aborted && parts.some(hasPut)) {
      return this.#admitLater(bytes, ends);
    }
    this.#count(bytes);
    return undefined;
  }

  async #admitLater(bytes: number, ends: AbortSignal): Promise<void> {
    this.#waitingCommits += 1;
    while (!this.#fits(bytes) && !ends.aborted) await within(this.#measure(), { signals: [ends] });
    this.#waitingCommits -= 1;
    this.#count(bytes);
  }

  #fits(bytes: number): boolean {
    if (!this.#reading) return true;
    return this.#unmeasuredBytes <= this.#unmeasuredMax && this.allows("write", bytes);
  }

  get #unmeasuredMax(): number {
    if (!this.#reading) return Number.POSITIVE_INFINITY;
    const { quotaBytes, usedBytes } = this.#reading;
    const assumedFree = this.#wasSilent ? ASSUMED_FREE_SHARE * quotaBytes : quotaBytes;
    const freeBytes = Math.max(0, reserveEndOf(this.#reading) - usedBytes);
    return UNMEASURED_SHARE_MAX * Math.min(freeBytes, assumedFree);
  }

  /** Measures well before the limit, so that commits seldom wait. */
  #count(bytes: number): void {
    this.#unmeasuredBytes += bytes;
    const staleForMs = this.#runtime.clock.monotonic() - this.#staleAt;
    if (staleForMs > READING_MS_MAX && !this.#measuring) this.#wasSilent = true;
    if (staleForMs >= 0 || this.#unmeasuredBytes > this.#unmeasuredMax / 4) void this.#measure();
  }

  #measure(): Promise<void> {
    this.#measuring ??= (this.#isKnown ? this.#readLater() : this.#readFirst()).finally(() => {
      this.#isKnown = true;
      this.#measuring = undefined;
    });
    return this.#measuring;
  }

  #readFirst(): Promise<void> {
    return within(this.#read(0), { ms: FIRST_READING_MS_MAX, clock: this.#runtime.clock });
  }

  async #readLater(): Promise<void> {
    const bytes = this.#unmeasuredBytes;
    const delayMs = bytes > 0 ? SETTLE_MS : SPACE_POLL_MS;
    await new Promise<void>((resolve) => this.#runtime.clock.after(delayMs, resolve));
    await this.#read(bytes);
  }

  /** Measures the store, which by now includes `bytes` of what was counted. */
  async #read(bytes: number): Promise<void> {
    const { clock } = this.#runtime;
    try {
      const usage = await this.#store.upkeep?.usage({ fresh: true });
      const who = { at: clock.now(), leader: this.#owner };
      const closedAtBytes = usage && (await adjustAdmission(this.#store, usage, who));
      this.#reading = usage && { ...usage, closedAtBytes };
      if (usage) this.#noteGrowth(usage.usedBytes);
    } catch {
      // The last reading stays. The owner's own calls report a store that does not answer.
    }
    this.#unmeasuredBytes -= bytes;
    this.#wasSilent = false;
    this.#staleAt = clock.monotonic() + (this.#reading ? READING_MS_MAX : WITHOUT_QUOTA_MS);
  }

  #noteGrowth(usedBytes: number): void {
    const now = this.#runtime.clock.monotonic();
    const isLowerAndRecent = (low: Sample) =>
      low.usedBytes < usedBytes && low.at > now - UNCOMPACTED_MS;
    this.#lows = [...this.#lows.filter(isLowerAndRecent), { at: now, usedBytes }];
    this.#wasteBytes = WASTE_SHARE * (usedBytes - (this.#lows[0] as Sample).usedBytes);
  }
}

type Admit = (parts: readonly Part[]) => Promise<void> | undefined;

class GuardedStore extends PassingStore {
  readonly #admit: Admit;

  constructor(below: Store, admit: Admit) {
    super(below);
    this.#admit = admit;
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.#admit(parts)?.then(() => this.below.commit(parts)) ?? this.below.commit(parts);
  }
}

function storedBytes(parts: readonly Part[]): number {
  let bytes = 0;
  for (const { writes } of parts) {
    for (const write of writes) {
      const valueBytes = write.op === "put" ? write.value.byteLength : 0;
      bytes += WRITE_OVERHEAD_BYTES + write.key.length + valueBytes;
    }
  }
  return bytes;
}

function hasPut({ writes }: Part): boolean {
  return writes.some(({ op }) => op === "put");
}
