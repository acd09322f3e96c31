/**
 * One life of a worker: from its registration under a fresh random id to the end of its session.
 *
 * During it the worker opens a session, follows the other workers and the shards that it owns,
 * takes and runs tasks, and rescues those of dead workers. Its life ends when it is stopped or its
 * session is lost. After a loss its handlers are told to stop, and the worker starts a new life
 * under a new id. Ids are never reused, so records written under the old one cannot be mistaken for
 * new ones. Only handlers with `atMostOnce` go on, under the old id (`reclaim.ts`).
 *
 * A life also ends if the store has lost writes, which ends an *epoch* (`store/epochs.ts`). Then it
 * writes nothing any more, as if its process had crashed, except for `survivors.ts`.
 *
 * The steps after `stop`: take no more tasks; end the running ones (`drain.ts`); end the loops;
 * close the session (`departure.ts`), which shows other workers that this one is gone.
 */

import { setMaxListeners } from "node:events";
import { aborted, onAbort } from "../base/async/aborted.ts";
import { type Runtime, runLoop } from "../base/async/loop.ts";
import { within } from "../base/async/within.ts";
import { publish } from "../base/events/events.ts";
import type { Interruption } from "../base/process/interruption.ts";
import type { LastWait } from "../base/process/last-acts.ts";
import type { BytesMax } from "../base/values/payload.ts";
import type { BudgetWriterDeps } from "../broker/limits/budget-writer.ts";
import { strayPart } from "../broker/moves/rescue.ts";
import { isPreemptible, type ReadyEntry } from "../broker/moves/take.ts";
import { withCanvas } from "../canvas/plan.ts";
import type { Session } from "../coordination/session.ts";
import type { HeadroomWatch } from "../host/headroom/headroom-watch.ts";
import { IdleWork } from "../host/headroom/idle-work.ts";
import type { EpochStore } from "../store/epoch-store.ts";
import type { Revision, Store } from "../store/store.ts";
import { redactStoreUrl } from "../store/store-url.ts";
import type { Attempt } from "../task/attempts/attempt.ts";
import type { Coder } from "../task/codec/coder.ts";
import type { Host } from "../task/define/bindings.ts";
import type { Middleware } from "../task/define/middleware.ts";
import type { RunnableTasks } from "../task/define/registry.ts";
import type { ReplayMode } from "../task/define/replay.ts";
import { ALL_QUEUES, takesFrom } from "../task/keys/names.ts";
import { noteRelease } from "../task/read/releases.ts";
import type { WorkerRecord } from "../task/records/member-records.ts";
import type { SpecRecord } from "../task/records/records.ts";
import { Departure } from "./departure.ts";
import { drainWorker } from "./drain.ts";
import { Isolation } from "./isolation/isolation.ts";
import { DeferredRuns } from "./peers/deferred-runs.ts";
import { CancelInbox } from "./peers/inbox.ts";
import { watchLeftQueues } from "./peers/left-queues.ts";
import { Presence } from "./peers/presence.ts";
import { RecentOutcomes } from "./peers/recent-outcomes.ts";
import { Rescuer } from "./peers/rescuer.ts";
import { Roster } from "./peers/roster.ts";
import { StatusReporter } from "./peers/status-reporter.ts";
import { Unattended } from "./peers/unattended.ts";
import { reclaimTasks } from "./reclaim.ts";
import { Executor } from "./run/executor.ts";
import { MinuteStatistics } from "./run/minute-statistics.ts";
import { canPreemptIn, preempt } from "./run/preempt.ts";
import { witnessStrays } from "./run/strays.ts";
import { StepNotifier } from "./steps/step-notifier.ts";
import { passSurvivors } from "./survivors.ts";
import { Arbiter } from "./take/arbiter/arbiter.ts";
import { OwnBusyFlag } from "./take/arbiter/own-busy-flag.ts";
import { RetryHandoff } from "./take/arbiter/retry-handoff.ts";
import { EndedTrees } from "./take/ended-trees.ts";
import { Followers } from "./take/following.ts";
import { PermitView } from "./take/limits/permit-view.ts";
import { foreign, type WorkerFacts } from "./take/may-start.ts";
import type { NextTaker } from "./take/next-taker.ts";
import type { OldHandlers } from "./take/old-handlers.ts";
import type { Pressure } from "./take/picker.ts";
import { QueueSettings } from "./take/queue-settings.ts";
import { windowSize } from "./take/ready-window.ts";
import { NO_SLOT } from "./take/slot-handle.ts";
import type { Slots } from "./take/slots.ts";
import { TakenBatches } from "./take/taken-batches.ts";
import { Taker, type TakerDeps } from "./take/taker.ts";
import { wakePaused } from "./wake-paused.ts";
import { concurrencyMax, type ResolvedWorkerOptions } from "./worker-options.ts";

const KINDS_REPORTED_MAX = 1_000;

// Exported here, so that `worker.ts` loads them on demand together with this module.
export { HeadroomWatch } from "../host/headroom/headroom-watch.ts";
export { Isolation };

/** Dependencies that all lives of a worker share. */
export interface WorkerDeps {
  readonly store: Store;
  readonly coder: Coder;
  readonly runtime: Runtime;
  readonly registry: RunnableTasks;
  readonly host: Host;
  readonly middleware: readonly Middleware[];
  readonly replay?: ReplayMode | undefined;
  readonly options: ResolvedWorkerOptions;
  readonly resultBytesMax: BytesMax;
  readonly streamBytesMax?: number;
  readonly slots: Slots;
  readonly isolation: Isolation;
  readonly headroom: HeadroomWatch;
  readonly idleWork: IdleWork;
  /** The revision at which the app last put a task into a queue. */
  readonly enqueuedAt?: (() => Revision) | undefined;
  /** Called with a task that this worker does not take, to check whether another one does. */
  readonly neglected?: ((id: string) => void) | undefined;
  readonly tookByName?: ((spec: SpecRecord) => void) | undefined;
  /** Aborts when the worker has stopped for good and outcomes need no more retries. */
  readonly giveUp: AbortSignal;
  /** The previous life ended in an outage of the store. */
  readonly followsOutage?: boolean;
  readonly oldHandlers: OldHandlers;
  readonly interruption: Interruption;
}

/** Dependencies of one life. */
export interface LifeDeps extends WorkerDeps {
  readonly store: EpochStore;
  /** The worker's store, which outlasts the epoch. */
  readonly lastingStore: Store;
}

/** One life of a worker. */
export class Incarnation {
  readonly worker: string;
  readonly departure: Departure;
  /** Set if attempts outlive the lease. Resolves when they have ended, or were drained. */
  reclaiming: Promise<void> | undefined;
  /** It lost its lease because the store could not be reached. */
  endedInOutage = false;
  readonly #deps: LifeDeps;
  readonly #session: Session;
  readonly #presence: Presence;
  readonly #status: StatusReporter;
  readonly #taker: Taker;
  readonly #executor: Executor;
  readonly #settings: QueueSettings;
  readonly #inbox: CancelInbox;
  readonly #roster: Roster;
  readonly #arbiter: Arbiter;
  readonly #busyFlag: OwnBusyFlag;
  readonly #retries: RetryHandoff;
  readonly #rescuer: Rescuer;
  readonly #unattended: Unattended;
  readonly #statistics: MinuteStatistics | undefined;
  readonly #recent: RecentOutcomes | undefined;
  readonly #tasks: Pick<RunnableTasks, "find">;
  readonly #permits: PermitView;
  readonly #following: Followers;
  readonly #endedTrees: EndedTrees;
  readonly #deferredRuns: DeferredRuns;
  readonly #facts: WorkerFacts;
  /** The running idle tasks that can be preempted. */
  readonly #preemptible = new IdleWork();
  readonly #reported = new Set<string>();
  readonly #stopTaking = new AbortController();
  readonly #ending = new AbortController();
  readonly #giveUp = new AbortController();
  #draining: Promise<number> | undefined;

  constructor(deps: LifeDeps, worker: string, session: Session, record: WorkerRecord) {
    const { store, slots, registry, options, resultBytesMax } = deps;
    this.worker = worker;
    this.#deps = deps;
    this.#session = session;
    this.#presence = new Presence(deps.runtime, session, record);
    this.#status = this.#createStatusReporter();
    this.#tasks = withCanvas(registry);
    const takenBatches = new TakenBatches(worker);
    this.#statistics = options.statistics ? this.#createStatistics() : undefined;
    this.#recent = options.statistics ? this.#createRecentOutcomes() : undefined;
    const giveUp = AbortSignal.any([deps.giveUp, this.#giveUp.signal]);
    // Each outcome that waits for the store adds a listener; Node warns of a leak after ten.
    setMaxListeners(0, giveUp);
    this.#settings = new QueueSettings(options.queues, () => this.#following.assign());
    const callsAgent = (name: string) => registry.find(name)?.callsAgent === true;
    this.#permits = new PermitView(worker, this.#budgetDeps(giveUp), callsAgent);
    const own = { worker, session, record, permits: this.#permits };
    this.departure = new Departure({ store, clock: deps.runtime.clock, ...own });
    this.#inbox = this.#createInbox();
    this.#roster = this.#createRoster();
    this.#arbiter = this.#createArbiter();
    this.#busyFlag = this.#createBusyFlag();
    this.#retries = this.#createRetryHandoff();
    this.#deferredRuns = new DeferredRuns(store, deps.runtime);
    this.#executor = new Executor({
      deferredRuns: this.#deferredRuns,
      store,
      epoch: store,
      lastingStore: deps.lastingStore,
      coder: deps.coder,
      runtime: deps.runtime,
      registry: this.#tasks,
      host: deps.host,
      middleware: deps.middleware,
      interruption: deps.interruption,
      replay: deps.replay,
      tookByName: deps.tookByName,
      takenBatches,
      worker,
      resultBytesMax,
      streamBytesMax: deps.streamBytesMax,
      settings: this.#settings,
      statistics: this.#statistics,
      recent: this.#recent,
      retries: this.#retries,
      roster: this.#roster,
      notifier: new StepNotifier(store, deps.runtime),
      permits: this.#permits,
      slots,
      isolation: deps.isolation,
      awakeMs: options.awakeMs,
      rehearsal: options.rehearsal,
      giveUp,
      leaseLost: session.lost,
      leaseTtlMs: session.lease.ttlMs,
      cancelRequestOf: (id) => this.#inbox.cancelRequestOf(id),
      next: () => this.#taker.next,
    });
    this.#executor.awake.report = (awake) => this.#presence.change({ awake });
    this.#executor.keyWaits.report = (keyWaits) => this.#presence.change({ keyWaits });
    this.#following = this.#followQueues();
    this.#endedTrees = this.#createEndedTrees();
    const { oldHandlers } = deps;
    this.#facts = { options, tasks: this.#tasks, endedTrees: this.#endedTrees, oldHandlers };
    this.#unattended = this.#createUnattended(takenBatches);
    this.#rescuer = this.#createRescuer();
    this.#taker = this.#createTaker(takenBatches);
    store.afterEpoch = passSurvivors(deps.lastingStore, () => this.#executor.survivors);
  }

  /** A worker that has lost its session no longer waits to write a budget. */
  #budgetDeps(ends: AbortSignal): BudgetWriterDeps {
    const giveUp = AbortSignal.any([ends, this.#session.lost]);
    setMaxListeners(0, giveUp);
    return { store: this.#deps.store, runtime: this.#deps.runtime, giveUp };
  }

  #createStatusReporter(): StatusReporter {
    return new StatusReporter({
      clock: this.#deps.runtime.clock,
      worker: this.worker,
      presence: this.#presence,
      headroom: this.#deps.headroom,
      slots: this.#deps.slots,
      hasSeenIdleTask: () => this.#busyFlag.hasSeenIdleTask,
      headroomChanged: () => this.#taker.wake(),
    });
  }

  #createRoster(): Roster {
    return new Roster(this.worker, {
      changed: () => {
        this.#arbiter.workersChanged();
        this.#following.assign();
      },
      vanished: (other, known) => this.#rescuer.vanished(other, known),
      listed: () => this.#rescuer.rosterListed(),
      retryLeft: (other) => this.#arbiter.retryLeftBy(other),
      outcomesReported: () => this.#recent?.wake(),
    });
  }

  #createArbiter(): Arbiter {
    return new Arbiter({
      runtime: this.#deps.runtime,
      worker: this.worker,
      queues: this.#deps.options.queues,
      workers: this.#roster.workers,
      hasFreeSlot: () => this.#deps.slots.free > 0,
      // During a drain, no taker keeps the busy flag up to date.
      wake: () => (this.#stopTaking.signal.aborted ? this.#busyFlag.check() : this.#taker.wake()),
    });
  }

  #createBusyFlag(): OwnBusyFlag {
    return new OwnBusyFlag({
      store: this.#deps.store,
      clock: this.#deps.runtime.clock,
      session: this.#session,
      worker: this.worker,
      queues: this.#deps.options.queues,
      busyFlags: this.#arbiter.busyFlags,
    });
  }

  #createEndedTrees(): EndedTrees {
    const { store, runtime } = this.#deps;
    const rescan = () => this.#following.rescan();
    return new EndedTrees({ store, runtime, rescan, deferredRuns: this.#deferredRuns });
  }

  #createInbox(): CancelInbox {
    return new CancelInbox(this.#deps.store, this.#deps.runtime, this.worker, {
      cancelWanted: (id, cancelRequest) => this.#executor.cancel(id, cancelRequest),
      runs: (id) => this.#executor.runs(id),
    });
  }

  #createStatistics(): MinuteStatistics {
    const { store, runtime, options } = this.#deps;
    return new MinuteStatistics(store, runtime, this.worker, options.release);
  }

  #createRecentOutcomes(): RecentOutcomes {
    return new RecentOutcomes({
      clock: this.#deps.runtime.clock,
      ofPeers: () => this.#roster.outcomes,
      report: (outcomes) => this.#presence.change({ outcomes }),
    });
  }

  #createRetryHandoff(): RetryHandoff {
    return new RetryHandoff({
      clock: this.#deps.runtime.clock,
      awakeMs: this.#deps.options.awakeMs,
      arbiter: this.#arbiter,
      announce: (handoffs, isUrgent) => {
        if (isUrgent) this.#presence.changeNow({ handoffs });
        else this.#presence.change({ handoffs });
      },
    });
  }

  #createUnattended(takenBatches: TakenBatches): Unattended {
    const { store, runtime, options } = this.#deps;
    return new Unattended({
      store,
      runtime,
      worker: this.worker,
      session: this.#session,
      takenBatches,
      serves: (name, queue) =>
        !this.#stopTaking.signal.aborted &&
        takesFrom(options.queues, queue) &&
        !!this.#tasks.find(name),
      run: (attempt) => void this.#run(attempt, NO_SLOT),
    });
  }

  #createRescuer(): Rescuer {
    const { store, runtime, followsOutage = false } = this.#deps;
    const own = { worker: this.worker, session: this.#session, roster: this.#roster };
    return new Rescuer({ store, runtime, followsOutage, ...own, adopter: this.#unattended });
  }

  #createTaker(takenBatches: TakenBatches): Taker {
    const { store, runtime, slots, headroom } = this.#deps;
    return new Taker({
      store,
      runtime,
      worker: this.worker,
      release: this.#deps.options.release,
      session: this.#session,
      slots,
      settings: this.#settings,
      takenBatches,
      permits: this.#permits,
      retries: this.#retries,
      ...this.#facts,
      endedTrees: this.#endedTrees,
      followers: () => this.#following.followers,
      following: this.#following,
      busyFlag: this.#busyFlag,
      knows: (entry) => this.#knows(entry),
      arbiter: this.#arbiter,
      eventLoopDelayMs: () => headroom.sample?.eventLoopDelayMs ?? 0,
      enqueuedAt: this.#deps.enqueuedAt ?? (() => 0),
      hasHeadroom: () => headroom.idle,
      obstacle: (obstacle) => this.#presence.change({ obstacle }),
      canPreempt: (queue) =>
        this.#preemptible.running > 0 &&
        (queue === undefined || canPreemptIn(queue, this.#executor.attempts)),
      preempt: (pressure) => this.#preempt(pressure),
      keepLeaseAtExit: () => this.departure.keepLeaseAtExit(),
      run: this.#run,
      giveBack: (attempt, reservation) => this.#executor.giveBack(attempt, reservation),
    });
  }

  #followQueues(): Followers {
    const { store, runtime, options, registry } = this.#deps;
    const following = {
      store,
      runtime,
      queues: options.queues,
      roster: this.#roster,
      arbiter: this.#arbiter,
      retries: this.#retries,
      settings: this.#settings,
      permits: this.#permits,
      capacity: windowSize(concurrencyMax(options), registry.tasks),
      knows: (entry: ReadyEntry) => this.#knows(entry),
      changed: () => this.#taker.wake(),
    };
    const ends = [this.#stopTaking.signal, this.#ending.signal, this.#session.lost];
    return new Followers(following, AbortSignal.any(ends));
  }

  /** Number of tasks taken and not finished. */
  get running(): number {
    return this.#executor.running;
  }

  /** Number of those whose handlers do something; see {@link AttemptRun.isActive}. */
  get active(): number {
    return [...this.#executor.attempts].filter(({ isActive }) => isActive).length;
  }

  /** Offers a new task, see {@link NextTaker.enqueue}. */
  readonly enqueue: NextTaker["enqueue"] = (part, commit) => this.#taker.next.enqueue(part, commit);

  /** The ids of the tasks that {@link running} counts. */
  get tasks(): readonly string[] {
    return Array.from(this.#executor.attempts, ({ attempt }) => attempt.id);
  }

  /** Call this when a slot may be free, or when the number of hanging slots may have changed. */
  wake(): void {
    if (this.#status.lacksHanging) this.sampled();
    this.#taker.wake();
  }

  /** Call this when tasks that it has passed over may be taken. */
  rescan(): void {
    this.#following.rescan("all");
  }

  /** Whether more slots would let more tasks run. */
  get wantsSlots(): boolean {
    return this.#taker.wantsSlots;
  }

  /** Call this after each sample of the host and whenever the number of slots may have changed. */
  sampled(): void {
    const { headroom } = this.#deps;
    // Repeated each time, because a take in flight may start idle tasks after the headroom is gone.
    if (headroom.obstacles.some((obstacle) => obstacle !== "event-loop")) {
      this.#preempt({ count: Number.POSITIVE_INFINITY });
    }
    this.#status.update();
  }

  #preempt(pressure: Pressure): void {
    preempt(this.#executor.attempts, pressure, this.#deps.runtime);
  }

  readonly #run: TakerDeps["run"] = (attempt, slot, reservation) => {
    const run = this.#executor.run(attempt, slot, reservation);
    this.departure.note(attempt, run);
    if (!attempt.position.idle) return run;
    const ended = this.#deps.idleWork.begin();
    const gone = isPreemptible(attempt.ready) ? this.#preemptible.begin() : undefined;
    return run.finally(() => {
      ended();
      gone?.();
    });
  };

  /** Works until the session is lost or `stop` aborts, then shuts down as described above. */
  async live(stop: AbortSignal): Promise<void> {
    const { runtime, store, options, registry } = this.#deps;
    const { queues } = options;
    const ends = AbortSignal.any([this.#ending.signal, this.#session.lost]);
    const takingEnds = AbortSignal.any([this.#stopTaking.signal, ends]);
    const loops = [
      runLoop("roster", runtime, ends, (signal) => this.#roster.follow(store, signal)),
      runLoop("marks", runtime, ends, (signal) => this.#arbiter.busyFlags.follow(store, signal)),
      runLoop("queues", runtime, ends, (signal) => this.#settings.follow(store, signal)),
      runLoop("inbox", runtime, ends, (signal) => this.#inbox.follow(signal)),
      runLoop("rescuer", runtime, ends, (signal) => this.#rescuer.run(signal)),
      runLoop("claims", runtime, ends, (signal) => this.#rescuer.followClaims(signal)),
      runLoop("own tasks", runtime, takingEnds, (signal) => this.#unattended.run(signal)),
      runLoop("statistics", runtime, ends, async (signal) => {
        if (this.#statistics && options.release)
          await noteRelease(store, this.worker, options.release);
        return this.#statistics?.run(signal);
      }),
      runLoop("left queues", runtime, takingEnds, (signal) => this.#watchLeftQueues(signal)),
      runLoop("paused workflows", runtime, takingEnds, (signal) => wakePaused(this.#deps, signal)),
      runLoop("ended trees", runtime, takingEnds, (signal) => this.#endedTrees.run(signal)),
      runLoop("deferred runs", runtime, takingEnds, (signal) => this.#deferredRuns.run(signal)),
    ];
    const forgetStrays = witnessStrays((source) => this.#blame(source));
    // After `witnessStrays`, whose exit hook needs the session that this one ends.
    this.departure.leaveAtExit();
    this.wake();
    const following = this.#following.run();
    const taking = runLoop("taker", runtime, takingEnds, (signal) => this.#taker.run(signal));
    publish("etask:worker:started", {
      worker: this.worker,
      queues,
      kinds: registry.names,
      store: store.url && redactStoreUrl(store.url),
    });
    const forgetLoss = onAbort(this.#session.lost, () => this.#loseLease(stop));
    const forgetEpoch = onAbort(store.ended, () => this.#loseEpoch());
    await aborted(AbortSignal.any([stop, this.#session.lost]));
    const lost = this.#session.lost.aborted;
    this.#stopTaking.abort();
    this.#busyFlag.set({ queues: [ALL_QUEUES] });
    this.#presence.end();
    this.#recent?.end();
    await Promise.all([taking, following, this.#unattended.settled()]);
    const released = lost ? 0 : await this.#drain();
    forgetLoss();
    if (!lost) await this.#executor.abandonedHandlers.wakeRecent();
    this.#ending.abort();
    this.#busyFlag.end();
    await Promise.all([...loops, this.#following.ended()]);
    this.#arbiter.end();
    if (!lost) await this.#inbox.clear().catch(() => {});
    if (!lost) await this.#statistics?.close().catch(() => {});
    if (!lost) await this.#permits.refunded();
    await this.departure.leave(this.#taker.wasRefused);
    forgetStrays();
    // After a long failover, the lease is lost first, and the epoch when the store is back.
    void Promise.all(this.#executor.handlers.map((run) => run.handlerDone)).then(forgetEpoch);
    publish("etask:worker:stopped", { worker: this.worker, released });
  }

  /** Records, while the process exits, which task caused the error that ends it. */
  #blame(source: Attempt): readonly LastWait[] {
    return this.#session.writeNow(strayPart(this.worker, source, this.#session.alive()));
  }

  #watchLeftQueues(signal: AbortSignal): Promise<void> {
    const { store, runtime, options, registry } = this.#deps;
    const isServed = (queue: string) => this.#roster.isServed(queue);
    const { queues } = options;
    const left = { store, worker: this.worker, queues, tasks: registry.tasks, isServed };
    return watchLeftQueues(left, runtime, signal);
  }

  #loseLease(stop: AbortSignal): void {
    const { worker, running } = this;
    const hasEpochEnded = this.#deps.store.ended.aborted;
    const outageMs = this.#session.outageMs();
    const outage = outageMs !== undefined && { outageMs, leaseTtlMs: this.#session.lease.ttlMs };
    if (!hasEpochEnded) publish("etask:worker:lease-lost", { worker, running, ...outage });
    this.endedInOutage = hasEpochEnded || this.#session.sinceOutageMs() < this.#session.lease.ttlMs;
    this.#executor.loseLease();
    if (hasEpochEnded) this.#executor.loseEpoch();
    if (this.#executor.survivors.length === 0) return;
    // While the old key lasts, it protects these tasks.
    this.#session.revokesLease = false;
    this.reclaiming = this.#reclaim(stop);
  }

  #loseEpoch(): void {
    this.#executor.loseEpoch();
    for (const { attempt, handlerDone } of this.#executor.handlers) {
      this.#deps.oldHandlers.add(attempt.id, handlerDone);
    }
  }

  async #reclaim(stop: AbortSignal): Promise<void> {
    const { lastingStore: store, runtime } = this.#deps;
    const own = { worker: this.worker, lease: this.#session.lease, executor: this.#executor };
    const ending = new AbortController();
    const claim = reclaimTasks({ store, runtime, ...own }, ending.signal);
    const cancels = runLoop("inbox", runtime, ending.signal, (signal) =>
      this.#inbox.follow(signal),
    );
    await within(claim, { signals: [stop] });
    if (stop.aborted) await this.#drain();
    ending.abort();
    await Promise.all([claim, cancels]);
  }

  #drain(): Promise<number> {
    const { store, runtime, options } = this.#deps;
    const own = { worker: this.worker, session: this.#session, giveUp: this.#giveUp };
    this.#draining ??= drainWorker(this.#executor, { store, runtime, options, ...own });
    return this.#draining;
  }

  #knows(task: ReadyEntry): boolean {
    const obstacle = foreign(task, this.#facts);
    if (task.position.idle) this.#busyFlag.sawIdleTask(obstacle?.code === "elsewhere");
    if (obstacle?.code === "kind-unknown") this.#reportKind(task.record);
    return obstacle === undefined;
  }

  #reportKind({ id, name }: ReadyEntry["record"]): void {
    if (this.#reported.has(name) || this.#reported.size >= KINDS_REPORTED_MAX) return;
    this.#reported.add(name);
    publish("etask:task:kind-unknown", { id, name, worker: this.worker });
    this.#deps.neglected?.(id);
  }
}
