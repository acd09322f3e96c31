/**
 * Cancels the remaining steps of tasks that have ended.
 *
 * A key under `over/` names such a task and also keeps its steps from starting, so it does not
 * matter how soon they are cancelled (`broker/moves/cancel-steps.ts`). Several trees take turns, a
 * commit each, so a small one does not wait for a large one. Steps that were told to stop are
 * checked every {@link POLL_MS}; when none is active any more, the key is removed.
 *
 * If the process dies, the next leader starts with all existing keys. Every write is guarded by the
 * state of the ended task, so any number of these loops is harmless.
 */
import { inLanes } from "../base/async/lanes.ts";
import { pause } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { cancelBelow, cancelSteps } from "../broker/moves/cancel-steps.ts";
import { endedBy } from "../broker/moves/over.ts";
import { keyUnchanged } from "../store/part.ts";
import type { Entry, WatchBatch } from "../store/store.ts";
import { idOfOverKey, OVER_RANGE } from "../task/keys/step-keys.ts";
import { decodeOver, overDeletes } from "../task/over.ts";
import { mustKeepEntries, readOr } from "../task/read/task-reader.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import type { BeatDeps } from "./leadership.ts";

const POLL_MS = 1_000;
/** Most trees that have a turn at once. */
const TREES_AT_ONCE = 8;
/** Pause after each turn, so that other work gets its share of the store. */
const PAUSE_MS = 5;

/** Cancels steps until `signal` aborts; throws what the store throws. */
export function runLeftovers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  return followAndAct(beat, OVER_RANGE, new Leftovers(beat), signal);
}

/** What is known of the steps of an ended task. */
interface Tree {
  readonly entry: Entry;
  /** Cancels them, one commit per step of the generator. */
  course?: AsyncGenerator<void, readonly string[]>;
  /** Steps that were told to stop. */
  left?: readonly string[];
  /** Time of its next turn, on the monotonic clock. */
  dueAt: number;
}

class Leftovers implements ActingSink {
  readonly #beat: BeatDeps;
  readonly #trees = new Map<string, Tree>();
  readonly #wakeup = new Wakeup();

  constructor(beat: BeatDeps) {
    this.#beat = beat;
  }

  reset(entries: readonly Entry[]): void {
    this.#trees.clear();
    for (const entry of entries) this.#see(entry);
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#see(event.entry);
      else this.#trees.delete(event.key);
    }
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#beat;
    while (!signal.aborted) {
      const now = clock.monotonic();
      const due = [...this.#trees.values()].filter(({ dueAt }) => dueAt <= now);
      if (due.length > 0) {
        await inLanes(due.slice(0, TREES_AT_ONCE), (tree) => this.#goOn(tree));
        await pause(this.#beat, PAUSE_MS, signal);
        continue;
      }
      const next = Math.min(...Array.from(this.#trees.values(), ({ dueAt }) => dueAt));
      await this.#wakeup.waitFor(next - now, clock, signal);
    }
  }

  #see(entry: Entry): void {
    this.#trees.set(entry.key, { entry, dueAt: this.#beat.clock.monotonic() });
    this.#wakeup.wake();
  }

  /** Gives a tree its turn. */
  async #goOn(tree: Tree): Promise<void> {
    const { store, clock } = this.#beat;
    const { entry } = tree;
    const { key } = entry;
    // Moves it to the end of the queue.
    if (this.#trees.delete(key)) this.#trees.set(key, tree);
    const ended = await endedBy(store, entry);
    if (!ended || mustKeepEntries(ended)) return this.#forget(tree);
    if (tree.left) tree.left = await cancelBelow(store, this.#beat, ended, tree.left);
    else {
      tree.course ??= cancelSteps(store, this.#beat, ended);
      const { done, value } = await tree.course.next();
      if (!done) return;
      tree.left = value;
    }
    if (tree.left.length > 0) {
      tree.dueAt = clock.monotonic() + POLL_MS;
      return;
    }
    const record = readOr(entry, decodeOver) ?? { at: 0 };
    const guards = [keyUnchanged(key, entry.modRevision)];
    await store.commit([{ guards, writes: overDeletes(idOfOverKey(key), record) }]);
    this.#forget(tree);
  }

  /** Keeps a newer entry, in case the task was retried and has ended again. */
  #forget(tree: Tree): void {
    const { key } = tree.entry;
    if (this.#trees.get(key) === tree) this.#trees.delete(key);
  }
}
