/**
 * The scheduler and housekeeper of the whole system.
 *
 * Every Beat takes part in a leader election. The leader runs the loops that `leader.ts` lists. No
 * loop assumes that there is only one leader: all writes are compare-and-swap, so two leaders at
 * once, or one that is cut off and continues for a moment, do no harm. All loops use the leader's
 * clock, so a Beat whose clock may be ahead does not lead (`clock-doubt.ts`). A leadership also
 * ends when the store has lost writes (`store/epochs.ts`).
 */

import { hostname } from "node:os";
import { type Runtime, runLoop } from "../base/async/loop.ts";
import { loadAll, type OnDemand } from "../base/async/on-demand.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { PackageReplacedError } from "../base/package-folder.ts";
import { stoppedBySignals } from "../base/process/stop-signals.ts";
import { requireKnownKeys, requireNoOptions } from "../base/values/options.ts";
import type { Compare } from "../broker/declarations/declaration-check.ts";
import { inEachEpoch } from "../coordination/each-epoch.ts";
import { standForElection } from "../coordination/election.ts";
import type { Session } from "../coordination/session.ts";
import type { Store } from "../store/store.ts";
import type { Middleware } from "../task/define/middleware.ts";
import { LEADER_KEY } from "../task/keys/keyspace.ts";
import type { LayoutMonitor } from "../task/processes/layout-monitor.ts";
import { LAYOUT_MAX } from "../task/records/meta.ts";
import { encodeRecord } from "../task/records/records.ts";
import { type BeatOptions, type ResolvedBeatOptions, resolveBeatOptions } from "./beat-options.ts";
import { aheadOfOthers, DOUBT_MS, recordClockDoubt, rest } from "./clock-doubt.ts";
import { runDeclaring } from "./declaring.ts";
import type { Loops } from "./leader.ts";
import { OWN_LEADERS } from "./leadership.ts";
import { LEADER } from "./on-demand.ts";
import { steadyClock } from "./steady-clock.ts";

/** Takes part in the leader election, and runs the loops while it is the leader. */
export class Beat implements AsyncDisposable {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #options: ResolvedBeatOptions;
  readonly #middleware: readonly Middleware[];
  /** Loops that the app adds to the standard ones. */
  readonly #moreLoops: Loops;
  /** Watches the store's layout version. The Beat stops if a newer etask upgrades the store. */
  readonly #layout: LayoutMonitor | undefined;
  /** Compare what the app's code declares, such as schedules, with what the store has. */
  readonly #declarations: readonly Compare[];
  readonly #stopping = new AbortController();
  /** The modules that `#moreLoops` need. */
  readonly #modules: readonly OnDemand<unknown>[];
  /** Set if the Beat has stopped because a deploy removed its code; `run()` throws it. */
  #packageReplacedError: PackageReplacedError | undefined;
  #running: Promise<void> | undefined;
  /** The random id of the current leadership; `undefined` while this Beat does not lead. */
  #leadershipId: string | undefined;

  /**
   * @internal Use `app.createBeat()`.
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
   */
  constructor(
    store: Store,
    runtime: Runtime,
    options?: BeatOptions,
    middleware: readonly Middleware[] = [],
    moreLoops: Loops = {},
    layout?: LayoutMonitor,
    declared: readonly Compare[] = [],
    modules: readonly OnDemand<unknown>[] = [],
  ) {
    this.#store = store;
    this.#runtime = runtime;
    this.#options = resolveBeatOptions(options);
    this.#middleware = middleware;
    this.#moreLoops = moreLoops;
    this.#layout = layout;
    this.#declarations = declared;
    this.#modules = modules;
  }

  /** @internal */
  get isStopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  /** Whether this Beat leads now, as far as it knows. */
  get leading(): boolean {
    return this.#leadershipId !== undefined;
  }

  /**
   * Takes part in the election, and leads when elected. Idempotent.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) after `stop()`.
   */
  start(...extra: []): void {
    requireNoOptions("beat.start", extra);
    if (this.#stopping.signal.aborted) {
      throw new InvalidOptionsError("A stopped Beat cannot be started again; create a new one.");
    }
    this.#running ??= this.#runUntilStopped();
  }

  /** Stops, and lets another Beat lead immediately. Idempotent. */
  async stop(...extra: []): Promise<void> {
    requireNoOptions("beat.stop", extra);
    this.#stopping.abort();
    await this.#running;
  }

  /**
   * Starts, and stops at SIGTERM, SIGINT or SIGHUP, or when `signal` aborts. Resolves once it has
   * stopped. If the program has its own listener for SIGHUP, that signal does not stop the Beat.
   *
   * @throws PackageReplacedError (`PACKAGE_REPLACED`) when a deploy has removed its code.
   * @throws SchemaVersionError (`SCHEMA_VERSION`) when a newer etask has upgraded the store.
   */
  async run(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    requireKnownKeys("beat.run", options, ["signal"]);
    const stop = () => this.#stopping.abort();
    await stoppedBySignals(this.#runtime.clock, stop, options.signal, async () => {
      if (!this.#stopping.signal.aborted) this.start();
      await this.#running;
      const error = this.#packageReplacedError ?? this.#layout?.error;
      if (error) throw error;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /**
   * Stands for election until the Beat stops. It starts anew after an error, and in each epoch of
   * the store (a period without lost writes).
   */
  async #runUntilStopped(): Promise<void> {
    const stopWatching = this.#layout?.onNewer(() => this.#stopping.abort());
    const deps = { ...this.#runtime, store: this.#store };
    const declaring =
      this.#declarations.length > 0 &&
      runDeclaring(deps, this.#declarations, this.#options.leaseTtlMs, this.#stopping.signal);
    await runLoop("beat", this.#runtime, this.#stopping.signal, (signal) =>
      inEachEpoch(this.#store, signal, (store, ends) => this.#runForElection(store, ends)),
    );
    if (declaring) await declaring;
    stopWatching?.();
  }

  /**
   * Stands for election. When elected, the Beat checks its clock and then leads. If the clock seems
   * to be ahead, then or later, `doubted` aborts: the Beat resigns, rests, and stands again.
   */
  async #runForElection(store: Store, signal: AbortSignal): Promise<void> {
    // Before the election, so that a Beat which cannot load its loops never leads.
    const loading = loadAll([LEADER, ...this.#modules]);
    if (loading) await loading.catch((error: unknown) => this.#endIfReplaced(error));
    if (this.#layout?.isStale) await this.#layout.refresh();
    const { clock, random } = this.#runtime;
    let id = "";
    const value = () => {
      id = random.hex(8);
      const at = clock.now();
      return encodeRecord({ id, host: hostname(), pid: process.pid, at, layout: LAYOUT_MAX });
    };
    const election = { key: LEADER_KEY, value, ttlMs: this.#options.leaseTtlMs };
    for (let restedAt = Number.NEGATIVE_INFINITY; !signal.aborted; restedAt = clock.monotonic()) {
      const doubted = new AbortController();
      const stoppedOrDoubted = AbortSignal.any([signal, doubted.signal]);
      await standForElection(
        store,
        this.#runtime,
        election,
        stoppedOrDoubted,
        async (session, ends) => {
          const wasDoubtedRecently = clock.monotonic() < restedAt + DOUBT_MS;
          const aheadMs = await aheadOfOthers(store, this.#runtime, wasDoubtedRecently);
          if (aheadMs > 0) this.#stepDownForClock(id, aheadMs, doubted);
          else await this.#lead({ store, leader: id, session }, ends, doubted);
        },
      );
      if (doubted.signal.aborted) await rest(this.#runtime, signal);
    }
  }

  /**
   * Runs the leader's loops until `signal` aborts. They get a clock that does not follow a sudden
   * leap of the wall clock; such a leap ends the leadership.
   */
  async #lead(
    { store, leader, session }: { store: Store; leader: string; session: Session },
    signal: AbortSignal,
    doubted: AbortController,
  ): Promise<void> {
    const { LOOPS, runLeader } = LEADER.loaded ?? (await LEADER.load());
    this.#leadershipId = leader;
    OWN_LEADERS.add(leader);
    publish("etask:beat:elected", { leader });
    const [options, middleware] = [this.#options, this.#middleware];
    const clock = steadyClock(this.#runtime.clock, (ms) =>
      this.#stepDownForClock(leader, ms, doubted),
    );
    const sinceOutageMs = () => session.sinceOutageMs();
    await runLeader(
      { ...this.#runtime, clock, store, leader, options, middleware, sinceOutageMs },
      signal,
      { ...LOOPS, ...this.#moreLoops },
    );
    this.#leadershipId = undefined;
    OWN_LEADERS.delete(leader);
    const lost = !this.#stopping.signal.aborted && !doubted.signal.aborted;
    publish("etask:beat:resigned", { leader, lost });
  }

  /** @throws `error`, after stopping the Beat if only a restart can help. */
  #endIfReplaced(error: unknown): never {
    if (error instanceof PackageReplacedError) {
      this.#packageReplacedError = error;
      this.#stopping.abort();
      publish("etask:package:replaced", { error });
    }
    throw error;
  }

  /** Gives up the leadership because this host's clock seems to be ahead, and reports that. */
  #stepDownForClock(leader: string, aheadMs: number, doubted: AbortController): void {
    if (doubted.signal.aborted) return;
    doubted.abort();
    publish("etask:beat:clock-ahead", { leader, aheadMs });
    // A failure is ignored: this record is only informational, and the log has the same fact.
    recordClockDoubt(this.#store, aheadMs).catch(() => {});
  }
}
