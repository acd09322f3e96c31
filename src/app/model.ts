/**
 * `app.broker` and `app.backend`: the Broker and the Backend of Celery's model. Both are thin
 * facades without state of their own. They forward to `Tasks`, which is `app.tasks`, and to
 * `TaskServices`, the producer, editor and other services that all of an app's APIs share.
 */

import type { BackendHandle, HandleReceipt } from "../backend/backend-handle.ts";
import type { LocalWorker } from "../backend/no-worker-warning.ts";
import { type ProgressUpdate, updateProgress } from "../backend/update-progress.ts";
import type { Runtime } from "../base/async/loop.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireNoOptions, shown } from "../base/values/options.ts";
import type { BytesMax } from "../base/values/payload.ts";
import type { TakenTask } from "../broker/consumer.ts";
import type { BeginNew, EnqueueReceipt } from "../broker/enqueue/enqueue.ts";
import type { HandleMaker } from "../broker/enqueue/enqueue-many.ts";
import type { Producer } from "../broker/producer.ts";
import type { DeadLetterListOptions, DeadLetterPage } from "../broker/queues/dead-letters.ts";
import { withCounts } from "../broker/queues/queue-counts.ts";
import { listQueues, type QueueView } from "../broker/queues/queue-view.ts";
import { listWaitingTasks, type WaitingPage } from "../broker/queues/waiting-tasks.ts";
import { listWorkers, type WorkerView } from "../broker/queues/worker-view.ts";
import type { Revision, Store } from "../store/store.ts";
import { withoutCodec } from "../store/views.ts";
import type {
  EditOptions,
  ManualRetryOptions,
  ManualRetryReceipt,
  Reschedule,
  RetryPlan,
  RetryPlanOptions,
  SignalArguments,
  TaskControl,
} from "../task/define/control.ts";
import type { DelayOptions } from "../task/define/enqueue-options.ts";
import type { EnqueuedCount, EnqueueRequest, ValueOrPromise } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import type { Middleware } from "../task/define/middleware.ts";
import { Registry } from "../task/define/registry.ts";
import type { ListOptions } from "../task/query/filter.ts";
import type { ProgressView, TaskView } from "../task/read/view.ts";
import { TaskServices } from "./task-services.ts";
import { listTasks, type TaskItems, Tasks, type TasksDeps } from "./tasks-and-workers.ts";

/** One page of `backend.list`. */
export interface TaskPage extends Omit<TaskItems, "items"> {
  readonly tasks: readonly TaskView[];
}

/**
 * Creates a `Tasks` with only the dependencies that Broker and Backend use. They cannot take
 * `app.tasks`, because they can also be constructed on a bare store.
 */
function tasksOn(services: TaskServices, registry = new Registry([])): Tasks {
  return new Tasks({ services, registry } as TasksDeps);
}

/**
 * Refuses calls such as `new Broker()` and `new Broker(url)`, which users of other task queues may
 * try.
 */
function requireInternalCall(name: "Broker" | "Backend", from: unknown, runtime?: Runtime): void {
  if (from instanceof TaskServices || (Object(from) === from && runtime?.clock)) return;
  throw new InvalidOptionsError(
    `A ${name} belongs to an app, and is not created with new. ` +
      `Call const app = await createApp({ store }), and use app.${name.toLowerCase()}.`,
  );
}

/** Holds tasks until they are taken. Every app has one, as `app.broker`. */
export class Broker implements TaskControl {
  readonly #services: TaskServices;
  readonly #tasks: Tasks;

  /** @internal */
  constructor(
    from: Store | TaskServices,
    runtime: Runtime,
    payloadBytesMax: BytesMax,
    registry?: Registry,
    middleware?: readonly Middleware[],
    begin?: BeginNew,
  ) {
    requireInternalCall("Broker", from, runtime);
    const options = { registry, middleware, begin };
    this.#services =
      from instanceof TaskServices
        ? from
        : new TaskServices(withoutCodec(from), runtime, payloadBytesMax, options);
    this.#tasks = tasksOn(this.#services, registry);
  }

  /**
   * Enqueues a task, and resolves to its id when it is durable. Pass a name, an input and options,
   * as to {@link Tasks.enqueue}, or a request that `task.delay` has built and its wait options.
   */
  // Overloads would break the types of users' subclasses and fakes.
  enqueue(
    task: string | EnqueueRequest,
    inputOrWait?: unknown,
    options?: DelayOptions,
    wait?: WaitOptions,
  ): Promise<EnqueueReceipt> {
    if (typeof task === "string") return this.#tasks.enqueue(task, inputOrWait, options, wait);
    return this.#services.producer.enqueue(task, inputOrWait as WaitOptions | undefined);
  }

  /** @internal Use `app.tasks.enqueueMany`. */
  enqueueMany(
    requests: Iterable<ValueOrPromise<EnqueueRequest>>,
    handleOf: HandleMaker,
    wait?: WaitOptions,
  ): Promise<TaskHandle[]> {
    return this.#services.producer.enqueueMany(requests, handleOf, wait);
  }

  /** @internal Use `task.delayMany`. */
  enqueueEach(...args: Parameters<Producer["enqueueEach"]>): Promise<EnqueuedCount> {
    return this.#services.producer.enqueueEach(...args);
  }

  /**
   * Takes a waiting task, so that no worker gets it; see {@link Tasks.take}. The caller must end or
   * release it. To only read a task, call {@link Backend.get}.
   */
  async dequeue(id: string, ...extra: []): Promise<TakenTask | undefined> {
    requireNoOptions("dequeue", extra);
    return this.#tasks.take(id);
  }

  /** Changes the queue, priority, input or due time of a waiting task; see {@link Tasks.edit}. */
  update(id: string, change: EditOptions): Promise<Revision> {
    return this.#services.editor.update(id, change);
  }

  /** @deprecated Use `app.tasks.edit` with `in` or `at`. */
  async reschedule(id: string, when: Reschedule, ...extra: []): Promise<Revision> {
    requireNoOptions("reschedule", extra);
    return this.#services.editor.reschedule(id, when);
  }

  /** @deprecated Replaces the input, whatever it is. Use `app.tasks.edit(id, { input })`. */
  async edit(id: string, input: unknown, ...extra: []): Promise<Revision> {
    requireNoOptions("edit", extra);
    return this.#services.editor.edit(id, input);
  }

  /** @deprecated Use `app.tasks.signal`. */
  signal(...args: SignalArguments): Promise<Revision> {
    return this.#services.editor.signal(...args);
  }

  /** @internal */
  sendAsking(...args: SignalArguments): ReturnType<TaskControl["sendAsking"]> {
    return this.#services.editor.sendAsking(...args);
  }

  /** @deprecated Use `app.tasks.retry`. */
  retry(id: string, options: RetryPlanOptions & { dryRun: true }): Promise<RetryPlan>;
  /** @deprecated Use `app.tasks.retry`. */
  retry(id: string, options?: ManualRetryOptions & { dryRun?: false }): Promise<ManualRetryReceipt>;
  /** @deprecated Use `app.tasks.retry`. */
  retry(id: string, options?: RetryPlanOptions): Promise<ManualRetryReceipt | RetryPlan>;
  retry(id: string, options?: RetryPlanOptions): Promise<ManualRetryReceipt | RetryPlan> {
    return this.#tasks.retry(id, options);
  }

  /** @deprecated Use `app.tasks.cancel`. */
  cancel(...args: Parameters<Tasks["cancel"]>): ReturnType<Tasks["cancel"]> {
    return this.#tasks.cancel(...args);
  }

  /** @deprecated Use `app.tasks.resolve`. */
  resolve(...args: Parameters<Tasks["resolve"]>): ReturnType<Tasks["resolve"]> {
    return this.#tasks.resolve(...args);
  }

  /** @deprecated Use `app.tasks.retryMany`. */
  retryMany(...args: Parameters<Tasks["retryMany"]>): ReturnType<Tasks["retryMany"]> {
    return this.#tasks.retryMany(...args);
  }

  /** @deprecated Use `app.tasks.why`. */
  why(...args: Parameters<Tasks["why"]>): ReturnType<Tasks["why"]> {
    return this.#tasks.why(...args);
  }

  /** Removes a task that waits or has ended. Returns whether it existed. */
  remove(...args: Parameters<Tasks["remove"]>): ReturnType<Tasks["remove"]> {
    return this.#tasks.remove(...args);
  }

  /** @deprecated Use `app.tasks.failed`. */
  async deadLetters(options?: DeadLetterListOptions): Promise<DeadLetterPage> {
    const { items, ...page } = await this.#tasks.failed(options);
    return { letters: items, ...page };
  }

  /** Lists waiting tasks of one queue or all in key order: by shard, then as they are taken. */
  list(options: { queue?: string; limit?: number; cursor?: string } = {}): Promise<WaitingPage> {
    return listWaitingTasks(this.#services.store, this.#services.clock, options);
  }

  /** @deprecated Use `app.queues.list`. */
  async queues(...extra: []): Promise<QueueView[]> {
    requireNoOptions("queues", extra);
    const { store, clock } = this.#services;
    return withCounts(store, clock.now(), await listQueues(store, clock.now()));
  }

  /** @deprecated Use `app.workers.list`. */
  async workers(...extra: []): Promise<WorkerView[]> {
    requireNoOptions("workers", extra);
    return listWorkers(this.#services.store);
  }

  /** @deprecated Use `app.close`, which also returns dequeued tasks to their queues. */
  close(): Promise<void> {
    return this.#services.consumer.close();
  }
}

/** Keeps the state, progress and result of tasks. Every app has one, as `app.backend`. */
export class Backend {
  readonly #services: TaskServices;
  readonly #tasks: Tasks;

  /** @internal */
  constructor(
    from: Store | TaskServices,
    runtime: Runtime,
    control: TaskControl,
    workers?: () => Iterable<LocalWorker>,
  ) {
    requireInternalCall("Backend", from, runtime);
    // `control` writes all payloads, so these services need no size limit of their own.
    this.#services =
      from instanceof TaskServices
        ? from
        : new TaskServices(withoutCodec(from), runtime, 0, { control, workers });
    this.#tasks = tasksOn(this.#services);
  }

  /** Reads a task without changing it. Returns `undefined` if it does not exist. */
  get(...args: Parameters<Tasks["get"]>): ReturnType<Tasks["get"]> {
    return this.#tasks.get(...args);
  }

  /** Yields every change of the matching tasks, in order; see {@link Tasks.watch}. */
  watch(...args: Parameters<Tasks["watch"]>): ReturnType<Tasks["watch"]> {
    return this.#tasks.watch(...args);
  }

  /** @deprecated Use `app.tasks.log`. */
  log(...args: Parameters<Tasks["log"]>): ReturnType<Tasks["log"]> {
    return this.#tasks.log(...args);
  }

  /** @deprecated Use `app.tasks.followLog`. */
  followLog(...args: Parameters<Tasks["followLog"]>): ReturnType<Tasks["followLog"]> {
    return this.#tasks.followLog(...args);
  }

  /** @deprecated Use `app.tasks.tree`. */
  tree(...args: Parameters<Tasks["tree"]>): ReturnType<Tasks["tree"]> {
    return this.#tasks.tree(...args);
  }

  /** Removes a task that waits or has ended. Returns whether it existed. */
  remove(...args: Parameters<Tasks["remove"]>): ReturnType<Tasks["remove"]> {
    return this.#tasks.remove(...args);
  }

  /** Lists tasks in any state, with the filters of {@link Tasks.list}. */
  list(options?: ListOptions): Promise<TaskPage> {
    const found = listTasks(this.#services, options);
    return found.then(({ items, ...page }) => ({ tasks: items, ...page }));
  }

  /** @deprecated Use `progress` of the task that `get` returns. */
  async progress(id: string, ...extra: []): Promise<ProgressView | undefined> {
    requireNoOptions("progress", extra);
    return (await this.get(id))?.progress;
  }

  /**
   * Records the progress of a task that the caller holds, such as one from {@link Broker.dequeue}.
   *
   * @throws AttemptStaleError (`ATTEMPT_STALE`) unless that attempt is still running.
   * @throws TaskNotFoundError (`TASK_NOT_FOUND`) for an unknown id.
   */
  update(attempt: Pick<TakenTask, "id" | "fence">, given: ProgressUpdate): Promise<void> {
    return updateProgress(this.#services.store, this.#services.clock, attempt, given);
  }

  /** @deprecated A handle does this by itself while it waits. */
  attend(id: string): void {
    this.#services.parts.attendance.notice(id);
  }

  /** @deprecated Only etask needs the ids of the tasks that this app waits for. */
  get awaited(): readonly string[] {
    return this.#services.awaited;
  }

  /** @internal */
  handle(receipt: HandleReceipt): BackendHandle {
    if (typeof receipt?.id !== "string") {
      throw new InvalidOptionsError(
        "backend.handle expects the receipt that broker.enqueue returned; got " +
          `${shown(receipt)}. To get a handle by id, call app.tasks.handle(id).`,
      );
    }
    return this.#services.handle(receipt);
  }

  /** @deprecated Use `app.close`. */
  close(): Promise<void> {
    return this.#services.endWaits();
  }
}
