/**
 * Keeps track of the workers and Beats that one app runs in this process, and stops them when the
 * app closes or the process gets a stop signal such as SIGTERM.
 *
 * A worker starts a Beat, the "companion", unless the app has one or has `beat: false`. When a
 * worker's `run()` ends and no worker is left, the companion stops too, or it would keep the
 * process alive by itself.
 */

import { within } from "../base/async/within.ts";
import { publish } from "../base/events/events.ts";
import { stopAtSignals } from "../base/process/stop-at-signals.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Beat } from "../beat/beat.ts";
import type { BeginNew } from "../broker/enqueue/enqueue.ts";
import { OwnEnqueues } from "../broker/own-enqueues.ts";
import { ObservedStore } from "../store/observed-store.ts";
import type { Store } from "../store/store.ts";
import type { Worker } from "../worker/worker.ts";

/** How long `stop` waits for the loop of `runBeside`, which is safe to interrupt. */
const STOP_MS = 1_000;

/** The workers and Beats of one app in this process. */
export class Workforce {
  /** The store through which the app enqueues. Its commits update `enqueues`. */
  readonly store: Store;
  readonly enqueues: OwnEnqueues = new OwnEnqueues();
  readonly #clock: Clock;
  /** The timer that posts the app's alerts. It stops with the workers. */
  readonly #alerter: AsyncDisposable | undefined;
  readonly #workers = new Set<Worker>();
  readonly #beats = new Set<Beat>();
  /** One promise for each stopped worker that still needs the store; see {@link departures}. */
  readonly #departures = new Set<Promise<void>>();
  #companionBeat: Beat | undefined;
  #backgroundLoop: { readonly ending: AbortController; readonly ended: Promise<void> } | undefined;
  #removeSignalListeners: (() => void) | undefined;

  constructor(store: Store, clock: Clock, alerter?: AsyncDisposable) {
    this.#alerter = alerter;
    // The outer function gets the parts of each commit, and the inner one their results.
    this.store = new ObservedStore(store, (parts) => {
      if (this.#workers.size === 0) return undefined;
      return (results) => this.enqueues.note(parts, results);
    });
    this.#clock = clock;
  }

  /** The workers that have not stopped. */
  get workers(): ReadonlySet<Worker> {
    return this.#workers;
  }

  /** Whether there is a worker or a Beat that has not stopped. */
  get isWorking(): boolean {
    return this.#workers.size > 0 || [...this.#beats].some(({ isStopped }) => !isStopped);
  }

  /** Adds a worker. If there is no Beat yet, starts the one that `createBeat` returns. */
  addWorker(worker: Worker, createBeat: () => Beat | undefined): void {
    this.#workers.add(worker);
    if (this.#beats.size === 0) {
      this.#companionBeat = createBeat();
      this.#companionBeat?.start();
    }
    this.#handleSignals();
  }

  /**
   * Commits the part that creates a task. If one of these workers has a free slot, it takes
   * the task in the same commit.
   */
  readonly enqueue: BeginNew = (part, commit) => {
    for (const worker of this.#workers) {
      const taken = worker.enqueue(part, commit);
      if (taken) return taken;
    }
    return commit(part);
  };

  /**
   * Starts a background loop that runs until the last worker has stopped, unless it is running
   * already. The app uses it to carry out the calls from users' PostgreSQL transactions.
   */
  runBeside(loop: (signal: AbortSignal) => Promise<void>): void {
    if (this.#backgroundLoop?.ending.signal.aborted === false) return;
    const ending = new AbortController();
    this.#backgroundLoop = { ending, ended: loop(ending.signal) };
  }

  addBeat(beat: Beat): void {
    this.#beats.add(beat);
    this.#handleSignals();
  }

  /** Forgets a stopped worker. That worker still needs the store until `departure` resolves. */
  remove(worker: Worker, departure: Promise<void> | undefined): void {
    this.#workers.delete(worker);
    if (this.#workers.size === 0) this.#backgroundLoop?.ending.abort();
    if (!departure) return;
    this.#departures.add(departure);
    void departure.then(() => this.#departures.delete(departure));
  }

  /**
   * Defined while stopped workers still hold permits for handlers that have not ended. Resolves
   * when those workers no longer need the store.
   */
  get departures(): Promise<unknown> | undefined {
    return this.#departures.size > 0 ? Promise.all(this.#departures) : undefined;
  }

  /** Stops the Beat that started with the workers, if no worker is left. */
  async stopCompanionBeat(): Promise<void> {
    const beat = this.#companionBeat;
    if (this.#workers.size > 0 || !beat) return;
    this.#companionBeat = undefined;
    await beat.stop();
    this.#beats.delete(beat);
    if (this.#workers.size + this.#beats.size === 0) this.#ignoreSignals();
  }

  /** Stops the alerts and all workers, then all Beats. */
  async stop(): Promise<void> {
    const posted = this.#alerter?.[Symbol.asyncDispose]();
    await Promise.all([...this.#workers].map((worker) => worker.stop()));
    await Promise.all([...this.#beats].map((beat) => beat.stop()));
    this.#backgroundLoop?.ending.abort();
    if (this.#backgroundLoop)
      await within(this.#backgroundLoop.ended, { ms: STOP_MS, clock: this.#clock });
    if (posted) await posted;
    this.#ignoreSignals();
  }

  #ignoreSignals(): void {
    this.#removeSignalListeners?.();
    this.#removeSignalListeners = undefined;
  }

  #handleSignals(): void {
    this.#removeSignalListeners ??= stopAtSignals(this.#clock, async (signal) => {
      for (const { id: worker, running } of this.#workers) {
        if (worker !== undefined) publish("etask:worker:stopping", { worker, signal, running });
      }
      await this.stop();
    });
  }
}
