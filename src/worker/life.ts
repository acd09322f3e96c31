/**
 * One life of a worker: from its registration under a fresh random id to the end of its session.
 *
 * During it the worker opens a session, follows the other workers and the shards that it prefers,
 * takes and runs tasks, and rescues those of dead workers. Its life ends when it is stopped or its
 * session is lost. After a loss its handlers are told to stop, and the worker starts a new life
 * under a new id. Ids are never reused, so records written under the old one cannot be mistaken for
 * new ones.
 *
 * The steps after `stop`: take no more tasks; end the running ones (`drain.ts`); end the loops;
 * close the session (`departure.ts`), which shows other workers that this one is gone.
 */

import { setMaxListeners } from "node:events";
import { aborted } from "../base/aborted.ts";
import { publish } from "../base/events.ts";
import { type LoopWorld, runLoop } from "../base/loop.ts";
import { strayPart } from "../broker/moves/rescue.ts";
import { isPreemptible, type ReadyEntry } from "../broker/moves/take.ts";
import { withCanvas } from "../canvas/plan.ts";
import type { Session } from "../coordination/session.ts";
import { IdleWork } from "../host/room/idle-work.ts";
import type { RoomWatch } from "../host/room/room-watch.ts";
import type { Revision, Store } from "../store/store.ts";
import { redactStoreUrl } from "../store/store-url.ts";
import type { Attempt } from "../task/attempt.ts";
import type { Host } from "../task/define/bindings.ts";
import type { Middleware } from "../task/define/middleware.ts";
import type { Registry } from "../task/define/registry.ts";
import { takesFrom } from "../task/keys/names.ts";
import type { WorkerRecord } from "../task/records/member-records.ts";
import { Departure } from "./departure.ts";
import { drainWorker } from "./drain.ts";
import type { Isolation } from "./isolation/isolation.ts";
import { Inbox } from "./peers/inbox.ts";
import { watchLeftQueues } from "./peers/left-queues.ts";
import { Presence } from "./peers/presence.ts";
import { Rescuer } from "./peers/rescuer.ts";
import { Roster } from "./peers/roster.ts";
import { Unattended } from "./peers/unattended.ts";
import { Executor } from "./run/executor.ts";
import { MinuteBook } from "./run/minute-book.ts";
import { preempt } from "./run/preempt.ts";
import { witnessStrays } from "./run/strays.ts";
import { StepNews } from "./steps/step-news.ts";
import { EndedTrees } from "./take/ended-trees.ts";
import { Following } from "./take/following.ts";
import { Hands } from "./take/hands.ts";
import { PermitView } from "./take/limits/permit-view.ts";
import { foreign, type WorkerFacts } from "./take/may-start.ts";
import type { NextTaker } from "./take/next-taker.ts";
import type { Pressure } from "./take/picker.ts";
import { QueueSettings } from "./take/queue-settings.ts";
import { windowSize } from "./take/ready-window.ts";
import { NO_SEAT } from "./take/seat.ts";
import type { Slots } from "./take/slots.ts";
import { Taker, type TakerWorld } from "./take/taker.ts";
import { concurrencyMax, type ResolvedWorkerOptions } from "./worker-options.ts";

const KINDS_REPORTED_MAX = 1_000;

/** Dependencies that all lives of a worker share. */
export interface WorkerWorld {
  readonly store: Store;
  readonly world: LoopWorld;
  readonly registry: Registry;
  readonly host: Host;
  readonly middleware: readonly Middleware[];
  readonly options: ResolvedWorkerOptions;
  readonly resultBytesMax: number;
  readonly slots: Slots;
  readonly isolation: Isolation;
  readonly room: RoomWatch;
  readonly idleWork: IdleWork;
  /** The revision at which the app last put a task into a queue. */
  readonly enqueuedAt?: (() => Revision) | undefined;
  /** Called with a task that this worker does not take, to check whether another one does. */
  readonly neglected?: ((id: string) => void) | undefined;
  /** Aborts when the worker has stopped for good and outcomes need no more retries. */
  readonly giveUp: AbortSignal;
}

/** One life of a worker. */
export class Incarnation {
  readonly worker: string;
  readonly departure: Departure;
  readonly #with: WorkerWorld;
  readonly #session: Session;
  readonly #presence: Presence;
  /** The state of host and slots as last reported. */
  #said: { readonly room: string; readonly slots: number; readonly hanging: number };
  readonly #taker: Taker;
  readonly #executor: Executor;
  readonly #settings: QueueSettings;
  readonly #inbox: Inbox;
  readonly #roster: Roster;
  readonly #rescuer: Rescuer;
  readonly #unattended: Unattended;
  readonly #book: MinuteBook | undefined;
  readonly #tasks: Pick<Registry, "find">;
  readonly #permits: PermitView;
  readonly #following: Following;
  readonly #endedTrees: EndedTrees;
  readonly #facts: WorkerFacts;
  /** The running idle tasks that can be preempted. */
  readonly #preemptible = new IdleWork();
  readonly #reported = new Set<string>();
  readonly #stopTaking = new AbortController();
  readonly #ending = new AbortController();
  readonly #giveUp = new AbortController();

  constructor(world: WorkerWorld, worker: string, session: Session, record: WorkerRecord) {
    const { store, slots, registry, options, resultBytesMax } = world;
    this.worker = worker;
    this.#with = world;
    this.#session = session;
    this.#presence = new Presence(world.world, session, record);
    this.#said = { ...this.#toSay(), hanging: 0 };
    this.#tasks = withCanvas(registry);
    const hands = new Hands(worker);
    this.#book = options.statistics ? new MinuteBook(store, world.world, worker) : undefined;
    const giveUp = AbortSignal.any([world.giveUp, this.#giveUp.signal]);
    // Each outcome that waits for the store adds a listener; Node warns of a leak after ten.
    setMaxListeners(0, giveUp);
    this.#settings = new QueueSettings(options.queues, () => this.#following.assign());
    const callsAgent = (name: string) => registry.find(name)?.callsAgent === true;
    this.#permits = new PermitView(worker, store, world.world.clock, callsAgent);
    const own = { worker, session, record, permits: this.#permits };
    this.departure = new Departure({ store, clock: world.world.clock, ...own });
    this.#inbox = new Inbox(store, world.world, worker, {
      cancelWanted: (id, wish) => this.#executor.cancel(id, wish),
      runs: (id) => this.#executor.runs(id),
      listed: () => this.#unattended.ring(),
    });
    this.#executor = new Executor({
      store,
      world: world.world,
      registry: this.#tasks,
      host: world.host,
      middleware: world.middleware,
      hands,
      worker,
      resultBytesMax,
      settings: this.#settings,
      book: this.#book,
      news: new StepNews(store, world.world),
      permits: this.#permits,
      slots,
      isolation: world.isolation,
      awakeMs: options.awakeMs,
      rehearsal: options.rehearsal,
      hasOlderPeer: (queue) => this.#roster.hasOlderPeer(queue),
      giveUp,
      wishOf: (id) => this.#inbox.wishOf(id),
      next: () => this.#taker.next,
    });
    this.#executor.awake.report = (awake) => this.#presence.change({ awake });
    this.#roster = new Roster(worker, {
      changed: () => this.#following.assign(),
      vanished: (other, known) => this.#rescuer.vanished(other, known),
      unlisted: () => void session.checkLease(),
    });
    this.#following = this.#followQueues();
    const rescan = () => this.#following.rescan();
    this.#endedTrees = new EndedTrees({ store, world: world.world, rescan });
    this.#facts = { options, tasks: this.#tasks, endedTrees: this.#endedTrees };
    this.#unattended = this.#createUnattended(hands);
    this.#rescuer = new Rescuer(store, world.world, worker, this.#roster, this.#unattended);
    this.#taker = this.#createTaker(hands);
  }

  #createUnattended(hands: Hands): Unattended {
    const { store, world, options } = this.#with;
    return new Unattended({
      ...{ store, world, worker: this.worker, session: this.#session, hands },
      serves: (name, queue) =>
        !this.#stopTaking.signal.aborted &&
        takesFrom(options.queues, queue) &&
        !!this.#tasks.find(name),
      run: (attempt) => void this.#run(attempt, NO_SEAT),
    });
  }

  #createTaker(hands: Hands): Taker {
    const { store, world, slots, room } = this.#with;
    return new Taker({
      store,
      world,
      worker: this.worker,
      session: this.#session,
      slots,
      settings: this.#settings,
      hands,
      permits: this.#permits,
      ...this.#facts,
      endedTrees: this.#endedTrees,
      followers: () => this.#following.followers,
      others: () => this.#following.others,
      knows: (entry) => this.#knows(entry),
      isAlone: () => this.#roster.isAlone(this.#with.options.queues),
      enqueuedAt: this.#with.enqueuedAt ?? (() => 0),
      hasRoom: () => room.idle,
      obstacle: (obstacle) => this.#presence.change({ obstacle }),
      canPreempt: () => this.#preemptible.running > 0,
      preempt: (pressure) => this.#preempt(pressure),
      run: this.#run,
      giveBack: (attempt) => this.#executor.giveBack(attempt),
    });
  }

  #followQueues(): Following {
    const { store, world, options, registry } = this.#with;
    const following = {
      ...{ store, world, queues: options.queues },
      roster: this.#roster,
      settings: this.#settings,
      permits: this.#permits,
      capacity: windowSize(concurrencyMax(options), registry.tasks),
      knows: (entry: ReadyEntry) => this.#knows(entry),
      changed: () => this.#taker.ring(),
    };
    const ends = [this.#stopTaking.signal, this.#ending.signal, this.#session.lost];
    return new Following(following, AbortSignal.any(ends));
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
  ring(): void {
    if (this.#with.slots.hanging !== this.#said.hanging) this.sampled();
    this.#taker.ring();
  }

  /** Whether more slots would let more tasks run. */
  get wantsSlots(): boolean {
    return this.#taker.wantsSlots;
  }

  /** Call this after each sample of the host and whenever the number of slots may have changed. */
  sampled(): void {
    const { room } = this.#with;
    // Repeated each time, because a take in flight may start idle tasks after the room ended.
    if (room.obstacles.some((obstacle) => obstacle !== "event-loop")) {
      this.#preempt({ count: Number.POSITIVE_INFINITY });
    }
    const before = this.#said;
    const said = this.#toSay();
    const isSame = said.slots === before.slots && said.hanging === before.hanging;
    if (said.room === before.room && isSame) return;
    this.#said = said;
    const { record } = room;
    const places = { concurrency: said.slots, hanging: said.hanging || undefined };
    this.#presence.change({ ...places, ...(record && { room: record }) });
    if (said.room === before.room) return;
    if (record) publish("etask:worker:room", { worker: this.worker, ...record });
    this.#taker.ring();
  }

  /** The state to report. It leaves out measured values, so these alone cause no new report. */
  #toSay(): { room: string; slots: number; hanging: number } {
    const { room, slots } = this.#with;
    const { capacity, hanging } = slots;
    return { room: [room.record?.idle, ...room.obstacles].join(), slots: capacity, hanging };
  }

  #preempt(pressure: Pressure): void {
    preempt(this.#executor.attempts, pressure, this.#with.world);
  }

  readonly #run: TakerWorld["run"] = (attempt, seat, batch) => {
    const run = this.#executor.run(attempt, seat, batch);
    this.departure.note(attempt, run);
    if (!attempt.position.idle) return run;
    const ended = this.#with.idleWork.begin();
    const gone = isPreemptible(attempt.ready) ? this.#preemptible.begin() : undefined;
    return run.finally(() => {
      ended();
      gone?.();
    });
  };

  /** Works until the session is lost or `stop` aborts, then shuts down as described above. */
  async live(stop: AbortSignal): Promise<void> {
    const { world, store, options, registry } = this.#with;
    const { queues } = options;
    const ends = AbortSignal.any([this.#ending.signal, this.#session.lost]);
    const takingEnds = AbortSignal.any([this.#stopTaking.signal, ends]);
    const loops = [
      runLoop("roster", world, ends, (signal) => this.#roster.follow(store, signal, world.clock)),
      runLoop("queues", world, ends, (signal) => this.#settings.follow(store, signal, world.clock)),
      runLoop("inbox", world, ends, (signal) => this.#inbox.follow(signal)),
      runLoop("rescuer", world, ends, (signal) => this.#rescuer.run(signal)),
      runLoop("own tasks", world, takingEnds, (signal) => this.#unattended.run(signal)),
      runLoop("statistics", world, ends, async (signal) => this.#book?.run(signal)),
      runLoop("left queues", world, takingEnds, (signal) => this.#watchLeftQueues(signal)),
      runLoop("ended trees", world, takingEnds, (signal) => this.#endedTrees.run(signal)),
    ];
    const forgetStrays = witnessStrays((source, ms) => this.#blame(source, ms));
    this.ring();
    const following = this.#following.run();
    const taking = runLoop("taker", world, takingEnds, (signal) => this.#taker.run(signal));
    publish("etask:worker:started", {
      ...{ worker: this.worker, queues, kinds: registry.names },
      store: store.url && redactStoreUrl(store.url),
    });
    await aborted(AbortSignal.any([stop, this.#session.lost]));
    const lost = this.#session.lost.aborted;
    this.#stopTaking.abort();
    this.#presence.end();
    if (lost) this.#abandon();
    await Promise.all([taking, following, this.#unattended.settled()]);
    const released = lost ? 0 : await this.#drain();
    if (!lost) await this.#executor.leftBehind.wakeRecent();
    this.#ending.abort();
    await Promise.all([...loops, this.#following.ended()]);
    if (!lost) await this.#inbox.clear().catch(() => {});
    if (!lost) await this.#book?.close().catch(() => {});
    await this.departure.leave(this.#taker.wasRefused);
    forgetStrays();
    publish("etask:worker:stopped", { worker: this.worker, released });
  }

  /** Records, while the process exits, which task caused the error that ends it. */
  #blame(source: Attempt, ms: number): void {
    this.#session.writeNow(strayPart(this.worker, source, this.#session.alive()), ms);
  }

  #watchLeftQueues(signal: AbortSignal): Promise<void> {
    const { world, options, registry } = this.#with;
    const isServed = (queue: string) => this.#roster.isServed(queue);
    const { queues } = options;
    const left = { worker: this.worker, queues, tasks: registry.tasks, isServed };
    return watchLeftQueues(left, world, signal);
  }

  #abandon(): void {
    const { worker, running } = this;
    publish("etask:worker:lease-lost", { worker, running });
    this.#executor.abortAll("lease-lost");
  }

  #drain(): Promise<number> {
    const { store, world, options } = this.#with;
    const own = { worker: this.worker, session: this.#session, giveUp: this.#giveUp };
    return drainWorker(this.#executor, { store, world, options, ...own });
  }

  #knows(task: ReadyEntry): boolean {
    const obstacle = foreign(task, this.#facts);
    if (obstacle?.code === "kind-unknown") this.#reportKind(task.record);
    return obstacle === undefined;
  }

  #reportKind({ id, name }: ReadyEntry["record"]): void {
    if (this.#reported.has(name) || this.#reported.size >= KINDS_REPORTED_MAX) return;
    this.#reported.add(name);
    publish("etask:task:kind-unknown", { id, name, worker: this.worker });
    this.#with.neglected?.(id);
  }
}
