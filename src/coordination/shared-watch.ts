/**
 * Shares one watch of a key range among many listeners. Listeners are grouped by *topic*, a string
 * such as a task's id. The *owner* is the code that creates this object: it adds listeners, calls
 * `start` or `open`, and gets each batch of events in its `apply` callback, which passes them on.
 * The watch stops when the last listener has left, or `idleMs` later.
 *
 * The *position* is the last revision that was delivered. A watch that fails is reopened at its
 * position, so no change is missed. If that revision has been compacted, the watch continues from
 * the store's newest revision, and reports the gap to the owner's `skipped`. The same happens when
 * the store has lost writes, which ends an *epoch* (`store/epochs.ts`). The position is then first
 * reset to 0, because the store may have gone back behind it.
 */
import { onAbort } from "../base/async/aborted.ts";
import { type Runtime, runLoop } from "../base/async/loop.ts";
import type { CancelTimer } from "../base/time/clock.ts";
import type { KeyRange } from "../store/range.ts";
import type { Revision, Store, WatchCheck, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { watchChanges } from "./heartbeats.ts";

/** The range to watch, and the callbacks. None is called after the watch has stopped. */
export interface SharedWatchOwner<Listener> {
  /** The name of the watch in error reports. */
  readonly name: string;
  readonly range: KeyRange;
  readonly check?: WatchCheck | undefined;
  /** Whether the process may exit while the watch runs. */
  readonly background: boolean;
  /** How long the watch outlasts its last listener. Default: not at all. */
  readonly idleMs?: number;
  currentRevision(): Promise<Revision>;
  /** Passes changes on to the listeners. If its promise rejects, they are delivered again. */
  apply(events: readonly WatchEvent[], watch: SharedWatch<Listener>): Promise<unknown> | undefined;
  /** Changes up to `revision` were lost. If its promise rejects, it is called again. */
  skipped?(revision: Revision, watch: SharedWatch<Listener>): Promise<unknown> | undefined;
  /**
   * If given, the store may start the watch at a later revision where that is faster; see
   * `WatchOptions.onSkip`. This callback must then bring the listeners up to that revision. If it
   * returns false, the watch is reopened and delivers the skipped changes after all.
   */
  readonly catchUp?: TopicCatchUp<Listener> | undefined;
  /**
   * Gets each error of the watch, including lost history. If it throws, the watch pauses before it
   * is reopened.
   */
  failed?(error: unknown, watch: SharedWatch<Listener>): void;
}

/**
 * Tries to update the listeners of some topics to `revision` without events. Returns whether it has
 * succeeded, so that they need no events up to that revision.
 */
export type TopicCatchUp<Listener> = (
  revision: Revision,
  of: Pick<SharedWatch<Listener>, "topics">,
) => Promise<boolean> | boolean;

/** The state of the watch from one start until it is stopped. It survives reopenings. */
interface Run {
  position: Revision;
  isHistoryLost: boolean;
  /** Whether the store may skip ahead (see `catchUp`). Only the first opening allows that. */
  maySkipPast: boolean;
  /** Removes the listener for the end of the epoch. */
  forgetEpoch?: (() => void) | undefined;
  readonly stop: AbortController;
}

/** The listeners of a range, and their watch. */
export class SharedWatch<Listener> {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #owner: SharedWatchOwner<Listener>;
  readonly #topics = new Map<string, Set<Listener>>();
  /** The loops that have not finished yet, including those of stopped runs. `close` awaits them. */
  readonly #loops = new Set<Promise<void>>();
  #run: Run | undefined;
  #opening: Promise<void> | undefined;
  #cancelIdleTimer: CancelTimer | undefined;
  #isClosed = false;

  constructor(store: Store, runtime: Runtime, owner: SharedWatchOwner<Listener>) {
    this.#store = store;
    this.#runtime = runtime;
    this.#owner = owner;
  }

  /** The listeners by topic, oldest topic first. No set is empty. */
  get topics(): ReadonlyMap<string, ReadonlySet<Listener>> {
    return this.#topics;
  }

  get isRunning(): boolean {
    return this.#run !== undefined;
  }

  /** Everything after this revision is still to be delivered; 0 unless the watch runs. */
  get position(): Revision {
    return this.#run?.position ?? 0;
  }

  /** Whether history was lost, and the owner has not made up for it yet. */
  get hasGap(): boolean {
    return this.#run?.isHistoryLost ?? false;
  }

  /** Adds a listener. This does not start the watch. */
  add(topic: string, listener: Listener): void {
    this.#cancelIdleTimer?.();
    this.#topics.set(topic, (this.#topics.get(topic) ?? new Set()).add(listener));
  }

  /** Removes a listener, and stops the watch after the last. May be called during a delivery. */
  delete(topic: string, listener: Listener): void {
    const listeners = this.#topics.get(topic);
    if (!listeners?.delete(listener)) return;
    if (listeners.size === 0) this.#topics.delete(topic);
    if (this.#topics.size > 0 || this.#isClosed) return;
    const { idleMs } = this.#owner;
    if (idleMs) this.#cancelIdleTimer = this.#runtime.clock.after(idleMs, () => this.#stop());
    else this.#stop();
  }

  /** Starts the watch after a revision, unless it runs, has no listener, or is closed. */
  start(after: Revision): void {
    if (!this.#run && this.#isWanted) this.#begin(after, false);
  }

  #begin(position: Revision, isHistoryLost: boolean): void {
    const maySkipPast = this.#owner.catchUp !== undefined && !isHistoryLost;
    const run: Run = { position, isHistoryLost, maySkipPast, stop: new AbortController() };
    this.#run = run;
    const ended = this.#store.epochs?.current.ended;
    run.forgetEpoch = ended && onAbort(ended, () => this.#restartInNewEpoch());
    const loop = runLoop(this.#owner.name, this.#runtime, run.stop.signal, async (signal) => {
      while (!signal.aborted) await this.#follow(run, signal);
    }).finally(() => this.#loops.delete(loop));
    this.#loops.add(loop);
  }

  /**
   * Like `start`, but gets the revision from `find`. Concurrent callers share one call of `find`.
   * If the epoch ends during that call, its revision is invalid, and `find` is called again.
   */
  async open(find: () => Promise<Revision>): Promise<void> {
    while (!this.#run && this.#isWanted) {
      const ended = this.#store.epochs?.current.ended;
      this.#opening ??= find()
        .then((after) => (ended?.aborted ? undefined : this.start(after)))
        .finally(() => {
          this.#opening = undefined;
        });
      await this.#opening;
    }
  }

  /** Abandons the undelivered changes and continues from now, as if their history were lost. */
  skipToPresent(): void {
    if (!this.#run || this.hasGap) return;
    const { position } = this.#run;
    this.#stop();
    this.#begin(position, true);
  }

  /** Ends the watch for good. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelIdleTimer?.();
    this.#stop();
    await Promise.all(this.#loops);
  }

  get #isWanted(): boolean {
    return this.#topics.size > 0 && !this.#isClosed;
  }

  #restartInNewEpoch(): void {
    this.#stop();
    if (this.#isWanted) this.#begin(0, true);
  }

  #stop(): void {
    this.#run?.forgetEpoch?.();
    this.#run?.stop.abort();
    this.#run = undefined;
  }

  /**
   * Reports a pending gap to the owner, then opens the store's watch and delivers its batches.
   * Returns or throws when that watch ends, and the caller's loop then calls this again.
   */
  async #follow(run: Run, signal: AbortSignal): Promise<void> {
    const owner = this.#owner;
    if (run.isHistoryLost) {
      run.position = await owner.currentRevision();
      if (signal.aborted) return;
      await owner.skipped?.(run.position, this);
      run.isHistoryLost = false;
    }
    try {
      let skippedTo = 0;
      const noteSkip = (revision: Revision) => {
        skippedTo = revision;
      };
      const onSkip = run.maySkipPast ? noteSkip : undefined;
      run.maySkipPast = false;
      const { range, background, check } = owner;
      const options = { after: run.position, signal, background, onSkip, check };
      for await (const { events, revision } of watchChanges(this.#store, range, options)) {
        if (signal.aborted) return;
        if (skippedTo > run.position) {
          const result = owner.catchUp?.(skippedTo, this);
          const hasCaughtUp = result === true || (await result);
          if (!hasCaughtUp || signal.aborted) return;
        }
        // Avoid a needless `await`: a listener that is added before the position advances would
        // wrongly expect to get this batch.
        const applying = owner.apply(events, this);
        if (applying) await applying;
        run.position = revision;
      }
      throw new Error(`The watch of the ${owner.name} has ended.`);
    } catch (error) {
      if (signal.aborted) return;
      run.isHistoryLost = error instanceof HistoryLostError;
      owner.failed?.(error, this);
      if (!run.isHistoryLost) throw error;
    }
  }
}
