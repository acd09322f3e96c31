/** `app.broker` and `app.backend`, for programs that predate `app.tasks`. */

import type { OwnWorker } from "../backend/attendance.ts";
import type { BackendHandle, HandleFacts } from "../backend/backend-handle.ts";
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
import type { Attempt } from "../task/attempts/attempt.ts";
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
import type { Coming, EnqueuedCount, EnqueueRequest } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import type { Middleware } from "../task/define/middleware.ts";
import type { Registry } from "../task/define/registry.ts";
import type { ListOptions } from "../task/query/filter.ts";
import type { ProgressView, TaskView } from "../task/read/view.ts";
import { listTasks, type TaskItems, Tasks, type TasksDeps } from "./nouns.ts";
import { TaskServices } from "./task-services.ts";

/** One page of `backend.list`. */
export interface TaskPage extends Omit<TaskItems, "items"> {
  readonly tasks: readonly TaskView[];
}

/** These classes also work without an app. The methods that they call need only its services. */
function tasksOn(services: TaskServices): Tasks {
  return new Tasks({ services } as TasksDeps);
}

/** @deprecated Use `app.tasks`, `app.queues` and `app.workers`. */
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
    const options = { registry, middleware, begin };
    this.#services =
      from instanceof TaskServices
        ? from
        : new TaskServices(withoutCodec(from), runtime, payloadBytesMax, options);
    this.#tasks = tasksOn(this.#services);
  }

  enqueue(...args: Parameters<Producer["enqueue"]>): Promise<EnqueueReceipt> {
    return this.#services.producer.enqueue(...args);
  }

  enqueueMany(
    requests: Iterable<Coming<EnqueueRequest>>,
    handleOf: HandleMaker,
    wait?: WaitOptions,
  ): Promise<TaskHandle[]> {
    return this.#services.producer.enqueueMany(requests, handleOf, wait);
  }

  enqueueEach(...args: Parameters<Producer["enqueueEach"]>): Promise<EnqueuedCount> {
    return this.#services.producer.enqueueEach(...args);
  }

  /** @deprecated Use `app.tasks.take`. */
  async dequeue(id: string, ...extra: []): Promise<TakenTask | undefined> {
    requireNoOptions("dequeue", extra);
    return this.#tasks.take(id);
  }

  /** @deprecated Use `app.tasks.edit`. */
  update(id: string, change: EditOptions): Promise<Revision> {
    return this.#services.editor.update(id, change);
  }

  async reschedule(id: string, when: Reschedule, ...extra: []): Promise<Revision> {
    requireNoOptions("reschedule", extra);
    return this.#services.editor.reschedule(id, when);
  }

  /** @deprecated Replaces the input, whatever it is. Use `app.tasks.edit(id, { input })`. */
  async edit(id: string, input: unknown, ...extra: []): Promise<Revision> {
    requireNoOptions("edit", extra);
    return this.#services.editor.edit(id, input);
  }

  signal(...args: SignalArguments): Promise<Revision> {
    return this.#services.editor.signal(...args);
  }

  /** @internal */
  sendAsking(...args: SignalArguments): ReturnType<TaskControl["sendAsking"]> {
    return this.#services.editor.sendAsking(...args);
  }

  retry(id: string, options: RetryPlanOptions & { dryRun: true }): Promise<RetryPlan>;
  retry(id: string, options?: ManualRetryOptions & { dryRun?: false }): Promise<ManualRetryReceipt>;
  retry(id: string, options?: RetryPlanOptions): Promise<ManualRetryReceipt | RetryPlan>;
  retry(id: string, options?: RetryPlanOptions): Promise<ManualRetryReceipt | RetryPlan> {
    return this.#tasks.retry(id, options);
  }

  cancel(...args: Parameters<Tasks["cancel"]>): ReturnType<Tasks["cancel"]> {
    return this.#tasks.cancel(...args);
  }

  resolve(...args: Parameters<Tasks["resolve"]>): ReturnType<Tasks["resolve"]> {
    return this.#tasks.resolve(...args);
  }

  retryMany(...args: Parameters<Tasks["retryMany"]>): ReturnType<Tasks["retryMany"]> {
    return this.#tasks.retryMany(...args);
  }

  why(...args: Parameters<Tasks["why"]>): ReturnType<Tasks["why"]> {
    return this.#tasks.why(...args);
  }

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

  /** Returns tasks that are still held by `app.tasks.take` to their queues. */
  close(): Promise<void> {
    return this.#services.consumer.close();
  }
}

/** @deprecated Use `app.tasks`. */
export class Backend {
  readonly #services: TaskServices;
  readonly #tasks: Tasks;

  /** @internal */
  constructor(
    from: Store | TaskServices,
    runtime: Runtime,
    control: TaskControl,
    workers?: () => Iterable<OwnWorker>,
  ) {
    // `control` writes all payloads, so these services need no size limit of their own.
    this.#services =
      from instanceof TaskServices
        ? from
        : new TaskServices(withoutCodec(from), runtime, 0, { control, workers });
    this.#tasks = tasksOn(this.#services);
  }

  get(...args: Parameters<Tasks["get"]>): ReturnType<Tasks["get"]> {
    return this.#tasks.get(...args);
  }

  watch(...args: Parameters<Tasks["watch"]>): ReturnType<Tasks["watch"]> {
    return this.#tasks.watch(...args);
  }

  log(...args: Parameters<Tasks["log"]>): ReturnType<Tasks["log"]> {
    return this.#tasks.log(...args);
  }

  followLog(...args: Parameters<Tasks["followLog"]>): ReturnType<Tasks["followLog"]> {
    return this.#tasks.followLog(...args);
  }

  tree(...args: Parameters<Tasks["tree"]>): ReturnType<Tasks["tree"]> {
    return this.#tasks.tree(...args);
  }

  remove(...args: Parameters<Tasks["remove"]>): ReturnType<Tasks["remove"]> {
    return this.#tasks.remove(...args);
  }

  list(options?: ListOptions): Promise<TaskPage> {
    const found = listTasks(this.#services, options);
    return found.then(({ items, ...page }) => ({ tasks: items, ...page }));
  }

  async progress(id: string, ...extra: []): Promise<ProgressView | undefined> {
    requireNoOptions("progress", extra);
    return (await this.get(id))?.progress;
  }

  /** Records the progress of an attempt that runs outside of a `Worker`. */
  update(attempt: Pick<Attempt, "id" | "fence">, given: ProgressUpdate): Promise<void> {
    return updateProgress(this.#services.store, this.#services.clock, attempt, given);
  }

  attend(id: string): void {
    this.#services.parts.attendance.notice(id);
  }

  get awaited(): readonly string[] {
    return this.#services.awaited;
  }

  /** @internal */
  handle(receipt: HandleFacts): BackendHandle {
    if (typeof receipt?.id !== "string") {
      throw new InvalidOptionsError(
        "backend.handle expects the receipt that broker.enqueue returned; got " +
          `${shown(receipt)}. To get a handle by id, call app.tasks.handle(id).`,
      );
    }
    return this.#services.handle(receipt);
  }

  close(): Promise<void> {
    return this.#services.endWaits();
  }
}
