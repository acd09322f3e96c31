/**
 * Cancels the remaining steps of tasks that have ended.
 *
 * A key under `over/` names such a task and also keeps its steps from starting, so it does not
 * matter how soon they are cancelled (`broker/moves/cancel-steps.ts`). Several trees take turns, a
 * commit each, so a small one does not wait for a large one. Steps that were told to stop are
 * checked every {@link POLL_MS}; when none is active any more, the key is removed.
 *
 * The key also stands for two other intents. A deferred run starts in the commit that removes it
 * (`broker/retry/deferral.ts`). And the removal of a workflow is finished here if its caller has
 * not done so in time (`task/removal/remove-tree.ts`).
 *
 * If the process dies, the next leader starts with all existing keys. Every write is guarded by the
 * state of the ended task, so any number of these loops is harmless.
 */

import { pause } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { cancelBelow, cancelSteps } from "../broker/moves/cancel-steps.ts";
import { endedBy } from "../broker/moves/over.ts";
import { terminateBelow } from "../broker/moves/terminate.ts";
import { startDeferred } from "../broker/retry/deferral.ts";
import type { MissingSince } from "../broker/retry/missing-hooks.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { keyUnchanged } from "../store/part.ts";
import type { Entry, Revision, Store, WatchBatch } from "../store/store.ts";
import { idOfOverKey, OVER_RANGE } from "../task/keys/step-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { isBeingRemoved, mustKeepEntries, readOr } from "../task/read/task-reader.ts";
import { isDeferred } from "../task/records/current.ts";
import { type RemovedTree, removalOf, removingTree } from "../task/removal/remove-tree.ts";
import { decodeOver, overDeletes } from "../task/steps/over.ts";
import { AwaitedTasks } from "./awaited-tasks.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import type { BeatDeps } from "./leadership.ts";

const POLL_MS = 1_000;
/** A deferred run is checked sooner at first, and when a task that it waits for changes. */
const DEFERRED_POLL_MS = 20;
/** How long a removal is left to its caller. */
const REMOVAL_MS = 2_000;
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
  /** The revision of the state by which the commits of `course` are guarded. */
  stateRevision?: Revision;
  /** Cancels them, one commit per step of the generator. */
  course?: AsyncGenerator<void, readonly string[]> | undefined;
  /** Steps that were told to stop. */
  left?: readonly string[] | undefined;
  pollMs?: number;
  missingSince?: MissingSince;
  /** Removes them in the same way. */
  removal?: AsyncGenerator<void, RemovedTree> | undefined;
  /** Time of its next turn, on the monotonic clock. */
  dueAt: number;
}

class Leftovers implements ActingSink {
  readonly #beat: BeatDeps;
  readonly #trees = new Map<string, Tree>();
  readonly #wakeup = new Wakeup();
  readonly #awaited: AwaitedTasks;

  constructor(beat: BeatDeps) {
    this.#beat = beat;
    this.#awaited = new AwaitedTasks(beat.store, (key) => this.#hurry(key));
  }

  reset(entries: readonly Entry[]): void {
    this.#trees.clear();
    this.#awaited.forgetAll();
    for (const entry of entries) this.#see(entry);
  }

  apply({ events }: WatchBatch): void {
    // Deletions need no handling: the tree's next turn finds out.
    for (const event of events) if (event.type === "put") this.#see(event.entry);
  }

  async run(signal: AbortSignal): Promise<void> {
    try {
      await this.#giveTurns(signal);
    } finally {
      this.#awaited.forgetAll();
    }
  }

  async #giveTurns(signal: AbortSignal): Promise<void> {
    const { clock } = this.#beat;
    while (!signal.aborted) {
      const now = clock.monotonic();
      const due = [...this.#trees.values()].filter(({ dueAt }) => dueAt <= now);
      if (due.length > 0) {
        const some = due.slice(0, TREES_AT_ONCE);
        await readBounded(this.#beat.store, some, (tree, store) => this.#goOn(tree, store));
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

  /** Called when a task that a deferred run waits for has changed. */
  #hurry(key: string): void {
    const tree = this.#trees.get(key);
    if (!tree) return;
    // A turn that is under way may have missed the change, and sets the next one by `pollMs`.
    tree.pollMs = 0;
    tree.dueAt = this.#beat.clock.monotonic();
    this.#wakeup.wake();
  }

  /** Gives a tree its turn. */
  async #goOn(tree: Tree, store: Store): Promise<void> {
    const { clock } = this.#beat;
    const { entry } = tree;
    const { key } = entry;
    // Moves it to the end of the queue.
    if (this.#trees.delete(key)) this.#trees.set(key, tree);
    const ended = await endedBy(store, entry);
    if (!ended || mustKeepEntries(ended)) return this.#forget(tree);
    const { task } = ended;
    if (task && isBeingRemoved(task)) return this.#remove(tree, task, store);
    const record = readOr(entry, decodeOver) ?? { at: 0 };
    if (tree.stateRevision !== ended.stateRevision) {
      // A retry may have rewritten the key.
      if (record.marked || entry.version > 1)
        await terminateBelow(store, clock, ended.id, entry.modRevision);
      Object.assign(tree, {
        stateRevision: ended.stateRevision,
        course: undefined,
        left: undefined,
      });
    }
    if (tree.left) tree.left = await cancelBelow(store, this.#beat, ended, tree.left);
    else {
      tree.course ??= cancelSteps(store, this.#beat, ended);
      const { done, value } = await tree.course.next();
      if (!done) return;
      tree.left = value;
    }
    if (task && isDeferred(task.state)) return this.#start(tree, task, store);
    if (tree.left.length > 0) {
      tree.dueAt = clock.monotonic() + POLL_MS;
      return;
    }
    const guards = [keyUnchanged(key, entry.modRevision)];
    await store.commit([{ guards, writes: overDeletes(idOfOverKey(key), record) }]);
    this.#forget(tree);
  }

  async #start(tree: Tree, task: StoredTask, store: Store): Promise<void> {
    const { clock } = this.#beat;
    tree.missingSince ??= new Map();
    const waits = tree.left?.length
      ? { steps: tree.left, next: tree.left[0] }
      : await startDeferred(store, clock, task, tree.missingSince);
    if (waits === "started") return this.#forget(tree);
    tree.left = waits.steps;
    if (waits.next) this.#awaited.watch(tree.entry.key, waits.next, task.readRevision);
    tree.pollMs = tree.pollMs ? Math.min(2 * tree.pollMs, POLL_MS) : DEFERRED_POLL_MS;
    tree.dueAt = clock.monotonic() + tree.pollMs;
  }

  async #remove(tree: Tree, task: StoredTask, store: Store): Promise<void> {
    const { clock } = this.#beat;
    if (!tree.removal) {
      tree.removal = removingTree(store, removalOf(task));
      tree.dueAt = clock.monotonic() + REMOVAL_MS;
      return;
    }
    const { removal } = tree;
    // A removal that has thrown starts over.
    tree.removal = undefined;
    const { done, value } = await removal.next();
    if (!done) tree.removal = removal;
    else if (value.result?.applied) this.#forget(tree);
  }

  /** Keeps a newer entry, in case the task was retried and has ended again. */
  #forget(tree: Tree): void {
    const { key } = tree.entry;
    this.#awaited.forget(key);
    if (this.#trees.get(key) === tree) this.#trees.delete(key);
  }
}
