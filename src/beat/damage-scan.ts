/**
 * A loop of the leading Beat that searches all tasks for two kinds of damage that no index shows. A
 * worker lists its running tasks in in-flight lists, from which they are recovered if it dies. An
 * orphan is a running task that is on no such list; it is put back on one. A sleeping workflow that
 * has missed its wake-up is woken. The scan reads keys and states, but never the input of a healthy
 * task.
 *
 * Normally the scan is very slow: at most 20 keys a minute. But a process that finds that the store
 * has lost writes, or may have, requests a fast pass by writing `beat/scan`. The leader makes that
 * pass, and deletes the key unless it was written again meanwhile.
 */
import { pause, runLoop } from "../base/async/loop.ts";
import type { Clock } from "../base/time/clock.ts";
import { idPrefixAt } from "../base/time/ids.ts";
import { repairLostWakeUp } from "../broker/moves/lost-wake-ups.ts";
import { isUnlisted, relist } from "../broker/moves/relist.ts";
import { firstChange, ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { PageReader } from "../store/page-reader.ts";
import { del, keyUnchanged } from "../store/part.ts";
import { afterKey, type KeyRange, keyRange } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { parseTaskKey, SCAN_KEY, tasksRange } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";
import { handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";
import { searchRanges } from "./orphaned-tasks.ts";

/** The slow scan makes one step of `STEP_KEYS` keys at this interval. */
const STEP_MS = 60_000;
const STEP_KEYS = 20;
/** A step that has read more bytes than this delays the next one in proportion. */
const STEP_BYTES = 2_000;
/** The pause if a single step covers the whole store. */
const SMALL_STORE_MS = 300_000;
const FAST_STEP_KEYS = 500;
const FAST_PAUSE_MS = 50;
const YEAR_MS = 365 * 86_400_000;

/** One pass over all tasks. After an error of the store it continues where it was. */
export class DamagePass {
  /** The number of running tasks that it has handed to the rescue. */
  orphans = 0;
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #reader: PageReader;
  readonly #ranges: KeyRange[];

  constructor(store: Store, clock: Clock, ranges: KeyRange[] = searchRanges(clock.now())) {
    this.#store = store;
    this.#clock = clock;
    this.#reader = new PageReader(store);
    this.#ranges = ranges;
  }

  get isDone(): boolean {
    return this.#ranges.length === 0;
  }

  /** The key ranges that are still to be searched. */
  get rest(): KeyRange[] {
    return [...this.#ranges];
  }

  /** Checks the tasks of the next keys, and returns the bytes of the keys and states. */
  async step(keys: number = FAST_STEP_KEYS): Promise<number> {
    let bytes = 0;
    for (let limit = keys; limit > 0 && this.#ranges[0];) {
      const range = this.#ranges[0];
      const { entries, more } = await this.#reader.range(range, { limit, keysOnly: true });
      const orphanIds: string[] = [];
      const sizes = await readBounded(this.#store, entries, (entry, store) =>
        this.#check(entry, store, orphanIds),
      );
      // One after the other, because they may belong on the same list.
      for (const id of orphanIds) if (await relist(this.#store, id)) this.orphans += 1;
      bytes += sizes.reduce((sum, size) => sum + size, 0);
      limit -= entries.length;
      const last = entries.at(-1);
      if (more && last) this.#ranges[0] = { ...range, start: afterKey(last.key) };
      else this.#ranges.shift();
    }
    return bytes;
  }

  /**
   * Checks a task if this is its state key: wakes it if it has missed its wake-up, or adds its id
   * to `orphanIds` if it is an orphan. Returns the number of bytes that were read.
   */
  async #check({ key, value }: Entry, store: Store, orphanIds: string[]): Promise<number> {
    const keyBytes = key.length + value.byteLength;
    const { id = "", part } = parseTaskKey(key) ?? {};
    const entry = part === "state" ? await store.get(key) : undefined;
    if (!entry) return keyBytes;
    const state = readOr(entry, decodeState);
    if (state?.asleep) await repairLostWakeUp(store, id, state.asleep, this.#clock.now());
    if (state?.state === "running" && (await isUnlisted(store, id, state, entry.modRevision))) {
      orphanIds.push(id);
    }
    return keyBytes + entry.value.byteLength;
  }
}

/** Scans until `signal` aborts. */
export async function runDamageScan(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  await Promise.all([
    runLoop("damage scan", beat, signal, () => scanSlowly(beat, signal)),
    runLoop("damage scan", beat, signal, () => scanOnRequest(beat, signal)),
  ]);
}

/** Makes one slow pass after another, beginning where the previous leader stopped. */
async function scanSlowly(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const { store, clock } = beat;
  const handover = await handoverOf(beat);
  const { notes } = handover;
  let pass = new DamagePass(store, clock, rangesIn(notes.scan?.rest) ?? []);
  let dueAt = typeof notes.scan?.dueAt === "number" ? notes.scan.dueAt : handover.ledMs + STEP_MS;
  while (!signal.aborted) {
    // The heartbeat stores `notes` for the next leader. `ledMs` runs on across leaders.
    notes.scan = { dueAt, rest: pass.rest };
    await pause(beat, Math.max(0, dueAt - handover.ledMs), signal);
    if (signal.aborted) return;
    const beginsPass = pass.isDone;
    if (beginsPass) pass = new DamagePass(store, clock, withoutFutureIds(clock.now()));
    const bytes = await pass.step(STEP_KEYS);
    const leastMs = beginsPass && pass.isDone ? SMALL_STORE_MS : STEP_MS;
    dueAt = handover.ledMs + Math.max(leastMs, (STEP_MS * bytes) / STEP_BYTES);
  }
}

/** The ranges in a note; `undefined` if it is missing or damaged. */
function rangesIn(noted: unknown): KeyRange[] | undefined {
  const isRange = (each: Partial<KeyRange> | null) =>
    typeof each?.start === "string" && typeof each.end === "string";
  return Array.isArray(noted) && noted.every(isRange) ? [...noted] : undefined;
}

/**
 * The ranges of all tasks, without the ids that will be generated in the next year. Ids sort by
 * time, so new tasks would otherwise arrive faster than a slow pass gets past them.
 */
function withoutFutureIds(now: number): KeyRange[] {
  const [fromRecentIds, olderIds] = searchRanges(now);
  const keyAt = (time: number) => tasksRange(idPrefixAt(time)).start;
  const untilNow = { ...fromRecentIds, end: keyAt(now) };
  return [untilNow, { ...fromRecentIds, start: keyAt(now + YEAR_MS) }, olderIds];
}

/** Waits for `beat/scan` to exist, and makes a fast pass each time. */
async function scanOnRequest(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const { store } = beat;
  const range = keyRange(SCAN_KEY);
  while (!signal.aborted) {
    const { entries, revision: after } = await store.range(range);
    if (entries[0]) await scanFast(beat, entries[0], signal);
    else await untilKeys(store, [range], { after, signal }, firstChange).catch(ignoreLostHistory);
  }
}

async function scanFast(beat: BeatDeps, request: Entry, signal: AbortSignal): Promise<void> {
  const { notes } = await handoverOf(beat);
  // Resume the previous leader's fast pass (`promptScan`) only if it served this same request.
  const rest = notes.promptScan?.request === request.modRevision && notes.promptScan.rest;
  const pass = new DamagePass(beat.store, beat.clock, rangesIn(rest));
  return runLoop("damage scan", beat, signal, async () => {
    while (!pass.isDone) {
      await pass.step();
      notes.promptScan = { request: request.modRevision, rest: pass.rest };
      await beat.clock.sleep(FAST_PAUSE_MS, signal);
    }
    const guards = [keyUnchanged(SCAN_KEY, request.modRevision)];
    await beat.store.commit([{ guards, writes: [del(SCAN_KEY)] }]);
    notes.promptScan = undefined;
  });
}
