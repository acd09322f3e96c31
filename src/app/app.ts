import { Backend } from "../backend/backend.ts";
import { type Clock, systemClock } from "../base/clock.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { logEvents } from "../base/event-log.ts";
import { publish } from "../base/events.ts";
import { type Random, systemRandom } from "../base/random.ts";
import { within } from "../base/within.ts";
import { Beat } from "../beat/beat.ts";
import type { BeatOptions } from "../beat/beat-options.ts";
import { Broker } from "../broker/broker.ts";
import { declareLimits } from "../broker/limits/declare-limits.ts";
import { Limits } from "../broker/limits.ts";
import { Queues } from "../broker/queues.ts";
import { logFindings } from "../diagnosis/diagnose.ts";
import { declareSchedules } from "../schedule/declare-schedules.ts";
import { Schedules } from "../schedule/schedules.ts";
import { openStore } from "../store/open-store.ts";
import { openSharedStore } from "../store/shared-store.ts";
import type { Store } from "../store/store.ts";
import { addHost, bindComing, type Named } from "../task/define/bindings.ts";
import type { DelayOptions } from "../task/define/enqueue-options.ts";
import { requestOf } from "../task/define/enqueue-request.ts";
import type { Enqueuer } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import type { Middleware } from "../task/define/middleware.ts";
import type { Registry } from "../task/define/registry.ts";
import type { RegisteredTask } from "../task/define/task.ts";
import { requireId, requireTaskName } from "../task/keys/names.ts";
import { ensureSchema } from "../task/records/meta.ts";
import { Worker } from "../worker/worker.ts";
import type { WorkerOptions } from "../worker/worker-options.ts";
import { Agents } from "./agents.ts";
import { type AppOptions, type AppPlan, appPlanOf, type Telemetry } from "./app-options.ts";
import { onceOpen, promiseOnFirstUse } from "./app-promise.ts";
import { DEFAULT_STORE } from "./default-store.ts";
import { enqueuerOn, enqueuerOnFirstUse } from "./enqueuers.ts";
import { Tasks, Workers } from "./nouns.ts";
import { openForSchedules } from "./opening.ts";
import { Workforce } from "./workforce.ts";

export { type AppOptions, DEFAULT_STORE, type Telemetry };

const OBSERVED_MS_MAX = 5_000;

/** Releases what was opened for an app. With `inUse`, the store is closed later, after that. */
type Release = (inUse?: Promise<unknown>) => Promise<void>;

/** The entry point: tasks connected with a store. Close it after use, or use `await using`. */
export class App implements AsyncDisposable {
  readonly store: Store;
  /** Show, cancel, edit and retry tasks. */
  readonly tasks: Tasks;
  /**
   * @deprecated Use `app.tasks`, `app.queues` and `app.workers`. `broker.update` is `tasks.edit`
   *   there, while `broker.edit(id, value)` replaces the task's input with `value`.
   */
  readonly broker: Broker;
  /** @deprecated Use `app.tasks`. */
  readonly backend: Backend;
  /** Pause, drain, purge and configure queues. */
  readonly queues: Queues;
  /** Show and change how many tasks may run at once or start within a period. */
  readonly limits: Limits;
  /** Periodic tasks. */
  readonly schedules: Schedules;
  /** The workers of the store, whichever program runs them. */
  readonly workers: Workers;
  /** List, drain and resume the agents on nodes. */
  readonly agents: Agents;
  /** @internal */ readonly registry: Registry;
  readonly #world: { clock: Clock; random: Random };
  readonly #payloadBytesMax: number;
  readonly #middleware: readonly Middleware[];
  readonly #release: Release;
  readonly #unbinds: (() => void)[];
  readonly #beatOptions: BeatOptions | undefined;
  readonly #workforce: Workforce;
  readonly #enqueuer: Enqueuer;
  #closed: Promise<void> | undefined;

  /** @internal Use {@link createApp}. */
  constructor(
    store: Store,
    registry: Registry,
    options: {
      clock: Clock;
      random: Random;
      payloadBytesMax: number;
      beat: BeatOptions | undefined;
      middleware: readonly Middleware[];
      release: Release;
    },
  ) {
    const { clock, random, payloadBytesMax, middleware } = options;
    this.store = store;
    this.registry = registry;
    this.#world = { clock, random };
    this.#payloadBytesMax = payloadBytesMax;
    this.#release = options.release;
    this.#middleware = middleware;
    this.queues = new Queues(store, this.#world);
    this.limits = new Limits(store, this.#world);
    const workforce = new Workforce(store, clock);
    this.#workforce = workforce;
    const { enqueue, store: noted } = workforce;
    this.broker = new Broker(noted, this.#world, payloadBytesMax, registry, middleware, enqueue);
    this.backend = new Backend(store, this.#world, this.broker, () => workforce.workers);
    this.tasks = new Tasks({
      store,
      clock,
      broker: this.broker,
      backend: this.backend,
      enqueue: (...given) => this.enqueue(...given),
      handle: (id) => this.handle(id),
    });
    this.workers = new Workers(store, clock);
    this.agents = new Agents(store, clock);
    this.#beatOptions = options.beat;
    this.schedules = new Schedules(store, this.#world, {
      find: (name) => registry.find(name),
      handle: (receipt) => this.backend.handle(receipt),
      middleware,
    });
    this.#enqueuer = enqueuerOn(this, payloadBytesMax);
    const bind = (task: RegisteredTask) => task.bind(this.#enqueuer);
    this.#unbinds = registry.tasks.map(bind);
    const takeOver = (task: Named, isOwn: boolean) => {
      const isKnown = registry.replace(task as RegisteredTask);
      if (isKnown && isOwn) this.#unbinds.push(bind(task as RegisteredTask));
      return isKnown;
    };
    this.#unbinds.push(addHost({ place: this.#enqueuer.place, takeOver }, registry.tasks));
    for (const { name, retry } of registry.tasks) {
      if (retry && retry.attempts === undefined) publish("etask:task:never-retried", { name });
    }
  }

  /** @deprecated Use `app.tasks.enqueue`. */
  async enqueue(
    name: string,
    input?: unknown,
    options?: DelayOptions,
    wait?: WaitOptions,
  ): Promise<TaskHandle> {
    const task = this.registry.find(requireTaskName(name));
    const request = requestOf(task ?? { name }, input, this.#payloadBytesMax, options);
    return this.#enqueuer.enqueue(request instanceof Promise ? await request : request, wait);
  }

  /** This app's workers in this process that have not stopped. */
  get ownWorkers(): readonly Worker[] {
    return [...this.#workforce.workers];
  }

  /** @deprecated Use `app.tasks.handle`. */
  handle(id: string): TaskHandle {
    return this.backend.handle({ id: requireId(id), revision: 0, created: false });
  }

  /**
   * Creates a worker for the app's tasks; call its `start()` or `run()`. Closing the app stops it.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed, or when
   *   the app has no tasks.
   */
  createWorker(options?: WorkerOptions): Worker {
    if (this.registry.names.length === 0) {
      throw new InvalidOptionsError("A worker needs tasks: list them in createApp({ tasks }).");
    }
    if (this.#closed)
      throw new InvalidOptionsError("The app is closed. Call createWorker() before app.close().");
    const parts = {
      store: this.store,
      world: this.#world,
      registry: this.registry,
      middleware: this.#middleware,
      resultBytesMax: this.#payloadBytesMax,
      enqueuedAt: () => this.#workforce.store.last,
      neglected: (id: string) => this.backend.attend(id),
      stopped: (departure?: Promise<void>) => this.#workforce.remove(worker, departure),
      ran: () => this.#workforce.dismissCompanion(),
    };
    const worker: Worker = new Worker(parts, options);
    this.#workforce.addWorker(worker, () => (this.#beatOptions ? this.createBeat() : undefined));
    return worker;
  }

  /**
   * Creates a Beat for the app's store; call its `start()` or `run()`. Closing the app stops it.
   * Workers start one by themselves, unless the app has `beat: false`.
   */
  createBeat(): Beat {
    if (this.#closed)
      throw new InvalidOptionsError("The app is closed. Call createBeat() before app.close().");
    const beat = new Beat(this.store, this.#world, this.#beatOptions, this.#middleware, {
      logFindings,
    });
    this.#workforce.addBeat(beat);
    return beat;
  }

  /** Stops the workers, ends all waits, and closes the store if the app opened it. Idempotent. */
  close(): Promise<void> {
    this.#closed ??= this.#end();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #end(): Promise<void> {
    await this.#workforce.stop();
    // Only now, because running handlers may enqueue tasks until their workers have stopped.
    for (const unbind of this.#unbinds) unbind();
    await this.broker.close();
    await this.backend.close();
    await this.#release(this.#workforce.departures);
  }
}

/**
 * Opens the store and creates an app on it, as soon as it is awaited or one of its tasks is used.
 * After a failure the next use tries again. So a module can export it without `await`: building or
 * loading the program then needs no store. With `schedules`, it opens at once; without `await` it
 * then logs a failure, and tries again until the store can be opened.
 *
 * @throws InvalidOptionsError, StoreUrlError, TaskDuplicateError before anything is opened.
 * @throws StoreError when the store cannot be reached or must not be used.
 * @throws InvalidScheduleError, ScheduleConflictError when a declared schedule cannot be stored.
 * @throws LimitConflictError (`LIMIT_CONFLICT`) when the limits of two tasks contradict each other.
 * @throws SchemaVersionError (`SCHEMA_VERSION`) when another version of etask set its layout.
 */
export function createApp(options: AppOptions = {}): Promise<App> {
  try {
    const plan = appPlanOf(options);
    const open = onceOpen(async () => {
      const app = await openApp(plan);
      for (const unbind of unbinds) unbind();
      return app;
    });
    const enqueuer = enqueuerOnFirstUse(open, plan);
    const unbinds = plan.registry.tasks.map((task) => bindComing(task, enqueuer));
    return promiseOnFirstUse(plan.schedules.length > 0 ? openForSchedules(open, plan) : open);
  } catch (error) {
    return Promise.reject(error);
  }
}

async function openApp({ given, registry, schedules, name, ...plan }: AppPlan): Promise<App> {
  const { clock, random, logger, telemetry } = plan;
  const stopLogging = logger ? logEvents(logger) : () => {};
  let store: Store | undefined;
  let app: App | undefined;
  let observed: AsyncDisposable | undefined;
  const closeStore = async () => {
    if (typeof given === "string") await store?.close();
  };
  const release: Release = async (inUse) => {
    try {
      if (observed)
        await within(Promise.resolve(observed[Symbol.asyncDispose]()), {
          ms: OBSERVED_MS_MAX,
          clock,
        });
    } finally {
      if (inUse) inUse.then(closeStore).then(stopLogging, stopLogging);
      else await closeStore().finally(stopLogging);
    }
  };
  try {
    store = typeof given === "string" ? await openStoreAt(given, { clock, random }) : given;
    await ensureSchema(store, clock);
    await declareLimits(store, registry.tasks, plan.watched);
    if (schedules.length > 0) {
      const find = (task: string) => registry.find(task);
      await declareSchedules(store, { clock, random }, name, schedules, find, plan.watched);
    }
    app = new App(store, registry, { ...plan, release });
    observed = telemetry?.observe?.(app);
    return app;
  } catch (error) {
    await (app ? app.close() : release()).catch(() => {});
    throw error;
  }
}

function openStoreAt(url: string, world: { clock: Clock; random: Random }): Promise<Store> {
  const isOrdinary = world.clock === systemClock && world.random === systemRandom;
  return isOrdinary ? openSharedStore(url) : openStore(url, world);
}
