/**
 * One watch of a range for many listeners, which are kept by topic. It runs only while it has some.
 *
 * A watch that fails or has died unnoticed is replaced by one that resumes from its position, so no
 * change is missed. If the history is lost, by a compaction or a restore, it continues from the
 * store's newest revision, which may be lower, and tells its owner of the gap.
 */
import { type Runtime, runLoop } from "../base/async/loop.ts";
import type { CancelTimer } from "../base/time/clock.ts";
import type { KeyRange } from "../store/range.ts";
import type { Revision, Store, WatchEvent } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { watchChanges, watchLive } from "./live-watch.ts";

/** What to watch, and what to do with it. A watch that was stopped calls nothing any more. */
export interface SharedWatchOwner {
  /** For reports. */
  readonly name: string;
  readonly range: KeyRange;
  /** Without a heartbeat in the range, only `expect` reveals a dead watch. */
  readonly hasHeartbeat: boolean;
  /** Whether the process may exit while the watch runs. */
  readonly background: boolean;
  /** How long the watch outlasts its last listener. Default: not at all. */
  readonly idleMs?: number;
  currentRevision(): Promise<Revision>;
  /** Passes changes on to the listeners. If its promise rejects, they are delivered again. */
  apply(events: readonly WatchEvent[]): Promise<unknown> | undefined;
  /** Changes up to `revision` were lost. If its promise rejects, it is called again. */
  skipped?(revision: Revision): Promise<unknown> | undefined;
  /** Gets each error of the watch, lost history included. If it throws, a pause follows. */
  failed?(error: unknown): void;
}

interface Run {
  position: Revision;
  isHistoryLost: boolean;
  readonly stop: AbortController;
}

/** The listeners of a range, and their watch. */
export class SharedWatch<Listener> {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #owner: SharedWatchOwner;
  readonly #topics = new Map<string, Set<Listener>>();
  readonly #loops = new Set<Promise<void>>();
  #run: Run | undefined;
  #opening: Promise<void> | undefined;
  #cancelIdleTimer: CancelTimer | undefined;
  #isClosed = false;

  constructor(store: Store, runtime: Runtime, owner: SharedWatchOwner) {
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

  add(topic: string, listener: Listener): void {
    this.#cancelIdleTimer?.();
    this.#topics.set(topic, (this.#topics.get(topic) ?? new Set()).add(listener));
  }

  /** May be called during a delivery. */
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
    if (this.#run || !this.#isWanted) return;
    const run = { position: after, isHistoryLost: false, stop: new AbortController() };
    this.#run = run;
    const loop = runLoop(this.#owner.name, this.#runtime, run.stop.signal, async (signal) => {
      while (!signal.aborted) await this.#follow(run, signal);
    }).finally(() => this.#loops.delete(loop));
    this.#loops.add(loop);
  }

  /** As `start`, for a revision that has to be read. Concurrent callers share one `find`. */
  async open(find: () => Promise<Revision>): Promise<void> {
    while (!this.#run && this.#isWanted) {
      this.#opening ??= find()
        .then((after) => this.start(after))
        .finally(() => {
          this.#opening = undefined;
        });
      await this.#opening;
    }
  }

  /** Replaces the watch if it has missed a change that a listener found after a long silence. */
  expect(revision: Revision): void {
    const { position } = this;
    if (!this.#run || revision <= position) return;
    this.#stop();
    this.start(position);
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

  #stop(): void {
    this.#run?.stop.abort();
    this.#run = undefined;
  }

  async #follow(run: Run, signal: AbortSignal): Promise<void> {
    const owner = this.#owner;
    if (run.isHistoryLost) {
      run.position = await owner.currentRevision();
      if (signal.aborted) return;
      await owner.skipped?.(run.position);
      run.isHistoryLost = false;
    }
    try {
      const { clock } = this.#runtime;
      const options = { after: run.position, signal, background: owner.background };
      const batches = owner.hasHeartbeat
        ? watchLive(this.#store, owner.range, { ...options, clock })
        : watchChanges(this.#store, owner.range, options);
      for await (const { events, revision } of batches) {
        if (signal.aborted) return;
        // No needless await: a listener added during it would take the batch for undelivered.
        const applying = owner.apply(events);
        if (applying) await applying;
        run.position = revision;
      }
      throw new Error(`The watch of the ${owner.name} has ended.`);
    } catch (error) {
      if (signal.aborted) return;
      run.isHistoryLost = error instanceof HistoryLostError;
      owner.failed?.(error);
      if (!run.isHistoryLost) throw error;
    }
  }
}
