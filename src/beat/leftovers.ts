/**
 * Cancels the remaining steps of tasks that have ended.
 *
 * A key under `over/` names such a task and also keeps its steps from starting, so it does not
 * matter how soon they are cancelled (`broker/moves/cancel-steps.ts`). Several trees take turns, a
 * commit each, so a small one does not wait for a large one. Steps that were told to stop are
 * watched; when none is active any more, the key is removed. A tree that waits gets its next turn
 * when its task or one that it waits for changes.
 *
 * The key also stands for two other intents. A deferred run starts in the commit that removes it
 * (`broker/retry/deferral.ts`). And the removal of a workflow is finished here if its caller has
 * not done so in time (`task/removal/remove-tree.ts`).
 *
 * If the process dies, the next leader starts with all existing keys. Every write is guarded by the
 * state of the ended task, so any number of these loops is harmless.
 */

import { pause, runLoop } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { cancelBelow, cancelSteps } from "../broker/moves/cancel-steps.ts";
import { endedBy } from "../broker/moves/over.ts";
import { terminateBelow } from "../broker/moves/terminate.ts";
import { type StillDeferred, startDeferred } from "../broker/retry/deferral.ts";
import type { MissingSince } from "../broker/retry/missing-hooks.ts";
import { follow } from "../coordination/follower.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { keyUnchanged } from "../store/part.ts";
import { StoreSince } from "../store/read-since.ts";
import type { Entry, Revision, Store, WatchBatch } from "../store/store.ts";
import { WORKERS_RANGE } from "../task/keys/keyspace.ts";
import { idOfOverKey, OVER_RANGE } from "../task/keys/step-keys.ts";
import { AwaitedKeys, awaitedKeyOf } from "../task/read/awaited-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { isBeingRemoved, mustKeepEntries, readOr } from "../task/read/task-reader.ts";
import { isDeferred } from "../task/records/current.ts";
import { type RemovedTree, removalOf, removingTree } from "../task/removal/remove-tree.ts";
import { tasksBetween } from "../task/steps/above.ts";
import { decodeOver, overDeletes } from "../task/steps/over.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import { type Handover, handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";

/** The pause between two checks of the steps that were told to stop. */
const AGAIN_MS = 1_000;
/** A deferred run is checked sooner. */
const DEFERRED_AGAIN_MS = 20;
const NEVER = Number.POSITIVE_INFINITY;
/** How long a removal is left to its caller. */
const REMOVAL_MS = 2_000;
/** Most trees that have a turn at once. */
const TREES_AT_ONCE = 8;
/** Pause after each turn, so that other work gets its share of the store. */
const PAUSE_MS = 5;

/** Cancels steps until `signal` aborts; throws what the store throws. */
export async function runLeftovers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  await using leftovers = new Leftovers(beat, await handoverOf(beat));
  await followAndAct(beat, OVER_RANGE, leftovers, signal);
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
  /** The last pause of a deferred run that could not tell what it waits for. */
  pollMs?: number;
  /** Whether an awaited key has changed since its last turn began. */
  hasNews?: boolean;
  /** The earliest time at which news give it a turn. */
  restsUntil?: number;
  needsWorkers?: boolean;
  missingSince?: MissingSince;
  /** Removes them in the same way. */
  removal?: AsyncGenerator<void, RemovedTree> | undefined;
  /** Time of its next turn, on the monotonic clock. */
  dueAt: number;
}

class Leftovers implements ActingSink, AsyncDisposable {
  readonly #beat: BeatDeps;
  readonly #handover: Handover;
  readonly #trees = new Map<string, Tree>();
  readonly #wakeup = new Wakeup();
  readonly #awaited: AwaitedKeys;
  readonly #ending = new AbortController();
  #followingWorkers: Promise<void> | undefined;

  constructor(beat: BeatDeps, handover: Handover) {
    this.#handover = handover;
    this.#beat = beat;
    this.#awaited = new AwaitedKeys(beat.store, beat, (key) => this.#hurry(key));
  }

  reset(entries: readonly Entry[]): void {
    for (const tree of this.#trees.values()) this.#forget(tree);
    for (const entry of entries) this.#see(entry);
    this.#endWaits();
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#see(event.entry);
      else this.#hurry(event.key);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    await Promise.all([this.#awaited[Symbol.asyncDispose](), this.#followingWorkers]);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#beat;
    while (!signal.aborted) {
      const now = clock.monotonic();
      const due = [...this.#trees.values()].filter(({ dueAt }) => dueAt <= now);
      if (due.length > 0) {
        const some = due.slice(0, TREES_AT_ONCE);
        await readBounded(this.#beat.store, some, (tree, store) => this.#goOn(tree, store));
        this.#endWaits();
        await pause(this.#beat, PAUSE_MS, signal);
        continue;
      }
      const next = [...this.#trees.values()].reduce((at, { dueAt }) => Math.min(at, dueAt), NEVER);
      await this.#wakeup.waitFor(Math.max(0, next - now), clock, signal);
    }
  }

  #see(entry: Entry): void {
    this.#trees.set(entry.key, { entry, dueAt: this.#beat.clock.monotonic() });
    this.#wakeup.wake();
  }

  /** Adds the time for which earlier leaders have missed a tree's hooks. */
  #continueWaits(key: string, missingSince: MissingSince): void {
    for (const hook of missingSince.keys()) {
      const waitedMs = this.#handover.waitsOf("hooks").waitedMs(`${key}\n${hook}`);
      missingSince.set(hook, this.#beat.clock.monotonic() - waitedMs);
    }
  }

  #endWaits(): void {
    this.#handover.waitsOf("hooks").keep((name) => {
      const [key = "", hook = ""] = name.split("\n");
      const tree = this.#trees.get(key);
      return tree !== undefined && (tree.missingSince?.has(hook) ?? true);
    });
  }

  /** Wakes the runs that wait for hooks when a worker comes or goes; see `missing-hooks.ts`. */
  #followWorkers(): Promise<void> {
    const { store } = this.#beat;
    const reset = () => {
      for (const [key, { needsWorkers }] of this.#trees) if (needsWorkers) this.#hurry(key);
    };
    const apply = ({ events }: WatchBatch) => {
      if (events.some((event) => event.type === "delete" || event.entry.version === 1)) reset();
    };
    return runLoop("leftovers", this.#beat, this.#ending.signal, (signal) =>
      follow(store, WORKERS_RANGE, { reset, apply }, signal),
    );
  }

  /** Called when something that a tree waits for has changed. */
  #hurry(key: string): void {
    const tree = this.#trees.get(key);
    if (!tree) return;
    tree.hasNews = true;
    tree.pollMs = 0;
    tree.dueAt = Math.min(tree.dueAt, tree.restsUntil ?? 0);
    this.#wakeup.wake();
  }

  /** Ends a turn with a wait for keys that it has read at `after` or later. */
  #await(tree: Tree, keys: readonly string[], after: Revision): void {
    const { key } = tree.entry;
    if (this.#trees.get(key) !== tree) return;
    this.#awaited.set(key, keys, after);
    if (tree.hasNews) this.#hurry(key);
  }

  /** Gives a tree its turn. */
  async #goOn(tree: Tree, view: Store): Promise<void> {
    const { clock } = this.#beat;
    const { entry } = tree;
    const { key } = entry;
    // Moves it to the end of the queue.
    if (this.#trees.delete(key)) this.#trees.set(key, tree);
    tree.hasNews = false;
    const ended = await endedBy(view, entry);
    if (!ended || mustKeepEntries(ended)) return this.#forget(tree);
    const { task } = ended;
    if (task && isBeingRemoved(task)) return this.#remove(tree, task, view);
    // The watches begin at this revision, so an older read would miss a change for good.
    const store = new StoreSince(view, ended.readRevision);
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
    // The steps that a course returns may have been read in earlier turns.
    const isCurrent = tree.left !== undefined;
    if (tree.left) tree.left = await cancelBelow(store, this.#beat, ended, tree.left);
    else {
      tree.course ??= cancelSteps(store, this.#beat, ended);
      const { done, value } = await tree.course.next();
      if (!done) return;
      tree.left = value;
    }
    if (task && isDeferred(task.state)) return this.#start(tree, task, store, isCurrent);
    if (tree.left.length > 0) {
      tree.restsUntil = clock.monotonic() + AGAIN_MS;
      tree.dueAt = isCurrent ? NEVER : tree.restsUntil;
      const keys = [...(task ? [awaitedKeyOf(task.id)] : []), ...keysOfSteps(ended.id, tree.left)];
      if (isCurrent) this.#await(tree, keys, ended.readRevision);
      return;
    }
    const guards = [keyUnchanged(key, entry.modRevision)];
    await store.commit([{ guards, writes: overDeletes(idOfOverKey(key), record) }]);
    this.#forget(tree);
  }

  /** `isCurrent`: this turn has read and cancelled each step in `tree.left`. */
  async #start(tree: Tree, task: StoredTask, store: Store, isCurrent: boolean): Promise<void> {
    const { clock } = this.#beat;
    const { left = [] } = tree;
    tree.missingSince ??= new Map();
    // Until this turn knows better.
    tree.needsWorkers = true;
    const waits: StillDeferred | "started" =
      left.length > 0
        ? { steps: left, keys: keysOfSteps(task.id, left) }
        : await startDeferred(store, clock, task, tree.missingSince);
    if (waits === "started") return this.#forget(tree);
    this.#continueWaits(tree.entry.key, tree.missingSince);
    const { steps, keys, needsWorkers = false } = waits;
    tree.left = steps;
    tree.needsWorkers = needsWorkers;
    if (needsWorkers) this.#followingWorkers ??= this.#followWorkers();
    const onlyWaits = keys && (left.length > 0 ? isCurrent : steps.length === 0);
    const now = clock.monotonic();
    tree.pollMs = tree.pollMs ? Math.min(2 * tree.pollMs, AGAIN_MS) : DEFERRED_AGAIN_MS;
    tree.dueAt = onlyWaits ? NEVER : now + tree.pollMs;
    // A turn reads all steps, so the changes of many share one.
    tree.restsUntil = now + Math.min(PAUSE_MS * steps.length, AGAIN_MS);
    this.#await(tree, [awaitedKeyOf(task.id), ...(keys ?? [])], task.readRevision);
  }

  async #remove(tree: Tree, task: StoredTask, store: Store): Promise<void> {
    const { clock } = this.#beat;
    if (!tree.removal) {
      tree.removal = removingTree(store, removalOf(task));
      tree.dueAt = clock.monotonic() + (this.#handover.mayBeBrief ? 0 : REMOVAL_MS);
      tree.restsUntil = tree.dueAt;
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
    if (this.#trees.get(key) !== tree) return;
    this.#awaited.delete(key);
    this.#trees.delete(key);
  }
}

/** The keys by which to await some steps, and the tasks between them and `top`. */
function keysOfSteps(top: string, steps: readonly string[]): string[] {
  return steps.flatMap((step) => tasksBetween(top, step)).map(awaitedKeyOf);
}
