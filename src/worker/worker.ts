/**
 * The public `Worker` class: its start, its stop, and its registration in the store.
 *
 * A worker registers under a fresh id, and then takes and runs tasks until its session ends, or the
 * store loses writes as in a restore. That period is a life (`life.ts`). The worker then registers
 * again and begins a new life, until it is stopped. The slots, and the runners of isolated tasks,
 * last through all lives.
 */

import { hostname } from "node:os";
import { runLoop } from "../base/async/loop.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import { outside } from "../base/events/outside.ts";
import { PackageReplacedError } from "../base/package-folder.ts";
import { Interruption } from "../base/process/interruption.ts";
import { stoppedBySignals } from "../base/process/stop-signals.ts";
import { requireKnownKeys, requireNoOptions } from "../base/values/options.ts";
import { allowedBytes, MESSAGE_PAYLOAD_BYTES_MAX } from "../base/values/payload.ts";
import { VERSION } from "../base/version.ts";
import type { DeclarationCheck } from "../broker/declarations/declaration-check.ts";
import { startLeaseKeeper } from "../coordination/lease-keeper.ts";
import { openSession } from "../coordination/session.ts";
import type { HeadroomWatch } from "../host/headroom/headroom-watch.ts";
import { IdleWork } from "../host/headroom/idle-work.ts";
import { EpochStore } from "../store/epoch-store.ts";
import type { Part } from "../store/part.ts";
import type { PartResult } from "../store/store.ts";
import { StoreRefusedError } from "../store/store-errors.ts";
import { Coder } from "../task/codec/coder.ts";
import { hasDeadline } from "../task/define/timeout.ts";
import { blockedKey } from "../task/keys/diagnosis-keys.ts";
import { workerKey } from "../task/keys/keyspace.ts";
import { workerIdOf } from "../task/keys/worker-name.ts";
import { LAYOUT_MAX } from "../task/records/meta.ts";
import type { WorkerRecord } from "../task/records/process-records.ts";
import { encodeRecord } from "../task/records/records.ts";
import { refuseInRunner } from "./isolation/in-runner.ts";
import type { Isolation } from "./isolation/isolation.ts";
import type { Life, WorkerDeps } from "./life.ts";
import { LIFE, UNTIL_EMPTY } from "./on-demand.ts";
import { Autoscaler } from "./scale/autoscaler.ts";
import type { Commit } from "./take/next-taker.ts";
import { OldHandlers } from "./take/old-handlers.ts";
import { Slots } from "./take/slots.ts";
import type { WorkerReport } from "./until-empty/report.ts";
import { concurrencyMax, resolveWorkerOptions, type WorkerOptions } from "./worker-options.ts";
import type { WorkerServices } from "./worker-services.ts";

/**
 * Takes tasks from queues and runs them, `concurrency` at once, in this process.
 *
 * ```ts
 * await using worker = app.createWorker({ concurrency: 10 });
 * await worker.run();
 * ```
 */
export class Worker implements AsyncDisposable {
  readonly #deps: Omit<WorkerDeps, "isolation" | "headroom">;
  readonly #stop = new AbortController();
  /** Aborts once it has stopped, which ends all retries of calls to the store. */
  readonly #giveUp = new AbortController();
  readonly #scaler: Autoscaler | undefined;
  /** Manages the runners. Created at the start, so that a producer does not load its code. */
  #isolation: Isolation | undefined;
  /** Samples the load of the host, for idle tasks and for autoscaling. */
  #headroom: HeadroomWatch | undefined;
  /** The latest life. */
  #life: Life | undefined;
  /** Lives that have lost their lease, and still finish their tasks with `atMostOnce`. */
  readonly #reclaimingLives = new Set<Life>();
  #declarations: DeclarationCheck | undefined;
  #started: Promise<void> | undefined;
  #allLivesEnded: Promise<void> | undefined;
  /** The error for which the worker stopped by itself. */
  #fatalError: StoreRefusedError | PackageReplacedError | undefined;

  /**
   * @internal Use `app.createWorker()`.
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
   * @throws NotInRunnerError (`NOT_IN_RUNNER`) in a runner of isolated tasks.
   */
  constructor(services: WorkerServices, given?: WorkerOptions) {
    refuseInRunner();
    const options = resolveWorkerOptions(given);
    const slots = new Slots(options.concurrency, services.runtime.clock, () => this.#life?.wake());
    const { clock } = services.runtime;
    this.#scaler = options.scale && new Autoscaler(slots, options.scale, clock);
    const { middleware = [], coder = new Coder(undefined, clock) } = services;
    this.#deps = {
      ...services,
      coder,
      middleware,
      options,
      slots,
      idleWork: new IdleWork(),
      createdAt: clock.now(),
      oldHandlers: new OldHandlers(() => this.#life?.rescan()),
      interruption: new Interruption(clock, this.#stop.signal),
      giveUp: this.#giveUp.signal,
    };
  }

  /** The id of the current registration; a new one after each loss of the lease. */
  get id(): string | undefined {
    return this.#life?.worker;
  }

  /** The name by which people know it. */
  get name(): string {
    return this.#deps.options.name ?? hostname();
  }

  /** Number of tasks taken and not finished. */
  get running(): number {
    return this.#activeLives.reduce((sum, { running }) => sum + running, 0);
  }

  /**
   * How many of these tasks compute or wait for something outside of etask now. The others wait for
   * their steps, or for the rest of their batch.
   */
  get active(): number {
    return this.#activeLives.reduce((sum, { active }) => sum + active, 0);
  }

  /**
   * Commits a new task and takes it in the same transaction, so that it begins at once. Returns
   * `undefined` if this worker has no slot for it, or other tasks wait; then nothing was committed.
   *
   * @internal
   */
  enqueue(part: Part, commit: Commit): Promise<PartResult> | undefined {
    return this.#life?.enqueue(part, commit);
  }

  /**
   * Tells a worker in a simulated process that it has received a stop signal.
   *
   * @internal
   */
  noteStopSignal(): void {
    this.#deps.interruption.noteSignal();
  }

  /** Whether the worker was told to stop and takes no more tasks. */
  get stopping(): boolean {
    return this.#stop.signal.aborted;
  }

  /** The current number of slots: the most tasks that run at once. */
  get concurrency(): number {
    return this.#deps.slots.capacity;
  }

  /** The ids of the running tasks if they leave no slot free; otherwise none. */
  get occupants(): readonly string[] {
    return this.#deps.slots.free > 0 ? [] : this.#activeLives.flatMap(({ tasks }) => tasks);
  }

  /**
   * Registers the worker and starts to take tasks. Resolves when it is registered. Idempotent.
   *
   * @throws StoreError when the store cannot be reached; it may then be called again. Later outages
   *   are survived.
   * @throws TaskNotLoadableError (`TASK_NOT_LOADABLE`) naming the isolated tasks that no runner can
   *   load.
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) after `stop()`.
   */
  start(...extra: []): Promise<void> {
    requireNoOptions("worker.start", extra);
    if (this.#stop.signal.aborted) {
      return Promise.reject(
        new InvalidOptionsError(
          "A stopped worker cannot be restarted. Create a new one with app.createWorker().",
        ),
      );
    }
    this.#started ??= outside(() => this.#startWithLeaseThread()).catch((error: unknown) => {
      this.#started = undefined;
      if (error instanceof PackageReplacedError) this.#endAsReplaced(error);
      throw error;
    });
    return this.#started;
  }

  /**
   * Stops the worker: it takes no more tasks, waits for the running ones up to `drain`, gives the
   * rest back without counting the attempt, and leaves. Handlers that go on after that keep their
   * permits until they end. Idempotent; a stopped worker cannot be started again.
   */
  async stop(...extra: []): Promise<void> {
    requireNoOptions("worker.stop", extra);
    this.#stop.abort();
    await this.#started?.catch(() => {});
    await this.#allLivesEnded;
    this.#giveUp.abort();
    this.#deps.interruption.close();
    await this.#isolation?.close();
    this.#deps.stopped?.(this.#life?.departure.pending);
  }

  /**
   * Starts the worker, and stops it at SIGTERM or SIGINT or when `signal` aborts. Resolves when it
   * has stopped. SIGHUP and SIGUSR2 stop it too, unless the program has its own listener for them.
   *
   * @throws StoreRefusedError (`STORE_REFUSED`) when the store can no longer be used, for example
   *   because its folder was deleted.
   * @throws PackageReplacedError (`PACKAGE_REPLACED`) when a deploy has removed a file that the
   *   worker needs to go on.
   * @throws SchemaVersionError (`SCHEMA_VERSION`) when a newer etask has upgraded the store.
   */
  async run(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    requireKnownKeys("worker.run", options, ["signal"]);
    await this.#runUntil(() => this.#allLivesEnded, options.signal);
  }

  /**
   * Like {@link run}, but also stops when none of its handlers runs, and nothing that it could take
   * is ready or due within 5 s. Before that, it lets the Beat handle what was due at its start.
   * Failed tasks are no error; the report counts them, and an app with `alerts` posts them.
   *
   * ```ts
   * const { reason, left } = await app.createWorker().runUntilEmpty();
   * ```
   *
   * @throws StoreError when the store cannot be reached at the start, or later for 20 s or more
   *   while no handler runs. Also throws what {@link run} throws.
   */
  async runUntilEmpty(
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<WorkerReport> {
    requireKnownKeys("worker.runUntilEmpty", options, ["signal"]);
    const { untilEmpty, readLeft } = UNTIL_EMPTY.loaded ?? (await UNTIL_EMPTY.load());
    const { store, runtime } = this.#deps;
    let report: WorkerReport = { reason: "stopped", left: undefined };
    await this.#runUntil(async () => {
      const life = () => this.#life as Life;
      const hasActiveHandler = () => this.active > 0;
      const stop = this.#stop.signal;
      const reason = await untilEmpty({ store, runtime, stop, life, hasActiveHandler });
      if (reason === "stopped") return;
      const { queues } = this.#deps.options;
      await this.stop();
      report = { reason, left: await readLeft(store, queues, runtime.clock.now()) };
    }, options.signal);
    await this.#deps.beforeExit?.();
    return report;
  }

  /** Starts the worker, and stops it when `wait` has settled, or at a stop signal. */
  #runUntil(wait: () => Promise<void> | undefined, signal: AbortSignal | undefined): Promise<void> {
    const stop = () => this.#stop.abort();
    return stoppedBySignals(this.#deps.runtime.clock, stop, signal, async () => {
      if (!this.#stop.signal.aborted) await this.start();
      try {
        await wait();
      } finally {
        await this.stop();
        await this.#deps.ran?.();
      }
      const error = this.#fatalError ?? this.#deps.layout?.error;
      if (error) throw error;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  get #activeLives(): readonly Life[] {
    return this.#life ? [...new Set(this.#reclaimingLives).add(this.#life)] : [];
  }

  /**
   * Starts the thread that renews leases, so that it connects while the worker registers. Its error
   * is ignored here, because opening the session fails with it too.
   */
  async #startWithLeaseThread(): Promise<void> {
    const leaseThread = startLeaseKeeper(this.#deps.store, this.#deps.runtime).catch(
      () => undefined,
    );
    try {
      await this.#beginFirstLife();
    } finally {
      await (await leaseThread)?.stop();
    }
  }

  /** Loads the worker's code, checks the tasks and the store, and begins the first life. */
  async #beginFirstLife(): Promise<void> {
    const { registry, options, idleWork } = this.#deps;
    const { Isolation, HeadroomWatch } = LIFE.loaded ?? (await LIFE.load());
    this.#isolation ??= new Isolation({
      ...this.#deps,
      options: options.isolation,
      inTest: options.testHooks !== undefined,
      sizeMax: concurrencyMax(options),
      onPackageReplaced: (error) => this.#endAsReplaced(error),
    });
    this.#headroom ??= new HeadroomWatch({
      ...this.#deps,
      limits: options.idle,
      work: idleWork,
      sampled: () => this.#onHostSample(),
    });
    const deps = { ...this.#deps, isolation: this.#isolation, headroom: this.#headroom };
    if (!options.testHooks?.loadsLazily) await deps.isolation.warmUp(registry.tasks);
    // The layout is the version of the store's format. This release must be able to read it.
    const { layout } = this.#deps;
    if (layout?.isStale) await layout.refresh();
    if (layout?.error) throw layout.error;
    this.#declarations = await this.#deps.starting?.();
    const first = await registerLife(deps, this.#declarations);
    this.#life = first;
    deps.interruption.open();
    this.#allLivesEnded = this.#runLivesAndChecks(first, deps);
    // The process runs without an init process, as it often does in a container.
    if (process.pid === 1) publish("etask:worker:no-init", { pid: 1 });
    if (this.#declarations) await this.#declarations.checkAtStart(this.#stop.signal);
  }

  #onHostSample(): void {
    const sample = this.#headroom?.sample;
    const life = this.#life;
    if (!life) return;
    if (sample) this.#scaler?.step(sample, life.wantsSlots, life.worker);
    life.onHostSample();
  }

  async #runLivesAndChecks(first: Life, deps: WorkerDeps): Promise<void> {
    const watching = this.#watchHost(deps);
    const checking = this.#declarations?.checkPeriodically(this.#stop.signal);
    const stopWatching = this.#deps.layout?.onNewer(() => this.#stop.abort());
    await this.#runLives(first, deps);
    stopWatching?.();
    await Promise.all(Array.from(this.#reclaimingLives, ({ reclaiming }) => reclaiming));
    await watching;
    if (checking) await checking;
  }

  /** Samples the load of the host, if idle tasks or autoscaling depend on it. */
  async #watchHost({ runtime, headroom, options }: WorkerDeps): Promise<void> {
    if (!options.idle && !options.scale) return;
    await runLoop("room", runtime, this.#stop.signal, (signal) => headroom.run(signal));
  }

  /** Runs the first life, and begins a new one whenever a life ends before the worker stops. */
  async #runLives(first: Life, deps: WorkerDeps): Promise<void> {
    const { runtime } = deps;
    await this.#runLife(first);
    await runLoop("worker", runtime, this.#stop.signal, async (signal) => {
      while (!signal.aborted) {
        const later = { ...deps, followsOutage: this.#life?.endedInOutage === true };
        const next = await registerLife(later, this.#declarations).catch((error) =>
          this.#endIfRefused(error),
        );
        if (!next) return;
        this.#life = next;
        await this.#runLife(next);
      }
    });
  }

  /** Runs one life to its end, and keeps track of it while it finishes `atMostOnce` tasks. */
  async #runLife(life: Life): Promise<void> {
    await life.live(this.#stop.signal);
    if (!life.reclaiming) return;
    this.#reclaimingLives.add(life);
    void life.reclaiming.then(() => this.#reclaimingLives.delete(life));
  }

  /**
   * Handles a failed registration. If a retry cannot help, the worker stops and reports why.
   *
   * @throws `error` otherwise, so that the loop tries again.
   */
  #endIfRefused(error: unknown): undefined {
    if (error instanceof PackageReplacedError) return this.#endAsReplaced(error);
    if (!(error instanceof StoreRefusedError)) throw error;
    this.#fatalError = error;
    this.#stop.abort();
    publish("etask:worker:refused", { error });
  }

  /** Stops the worker, because a deploy has removed files of etask that it still has to load. */
  #endAsReplaced(error: PackageReplacedError): undefined {
    if (this.#fatalError) return;
    this.#fatalError = error;
    this.#stop.abort();
    publish("etask:package:replaced", { error });
  }
}

/** Registers a worker under a fresh id. @throws StoreError when the store does not accept it. */
async function registerLife(
  deps: WorkerDeps,
  declarations: DeclarationCheck | undefined,
): Promise<Life> {
  const { Life } = LIFE.loaded ?? (await LIFE.load());
  const { options, registry, slots, headroom } = deps;
  const worker = workerIdOf(options.name, deps.runtime.random.hex(8));
  const deadlines = registry.tasks.filter(hasDeadline).map(({ name }) => name);
  const record: WorkerRecord = {
    host: hostname(),
    pid: process.pid,
    queues: options.queues,
    kinds: registry.names,
    ...(deadlines.length > 0 && { deadlines }),
    concurrency: slots.capacity,
    startedAt: deps.runtime.clock.now(),
    version: VERSION,
    ...(options.release && { release: options.release }),
    ...(declarations && { declares: declarations.declares }),
    layout: LAYOUT_MAX,
    // Set if the worker allows results that are larger than an ordinary message.
    ...(allowedBytes(deps.resultBytesMax) > MESSAGE_PAYLOAD_BYTES_MAX && { large: 1 }),
    ...(options.scale && { scale: options.scale }),
    ...(headroom.record && { room: headroom.record }),
  };
  const store = new EpochStore(deps.store);
  try {
    const session = await openSession(store, deps.runtime, {
      key: workerKey(worker),
      blockedKey: blockedKey(worker),
      value: encodeRecord(record),
      ttlMs: options.leaseTtlMs,
      ends: store.ended,
    });
    return new Life({ ...deps, store, lastingStore: deps.store }, worker, session, record);
  } catch (error) {
    // After a failover, the registration may be the write that reveals the lost writes, and so ends
    // the epoch. Then it is repeated in the new epoch.
    if (!store.ended.aborted) throw error;
    return registerLife(deps, declarations);
  }
}
