import { Breather } from "../base/breather.ts";
import { createIdSource, type IdSource } from "../base/ids.ts";
import type { LoopWorld } from "../base/loop.ts";
import { TurnByKey } from "../base/turn-by-key.ts";
import { type BoundedStore, boundedBy } from "../store/bounded-store.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Revision, Store } from "../store/store.ts";
import { changeTask, removeTask } from "../task/change.ts";
import { claimOf } from "../task/claim.ts";
import type {
  CancelOptions,
  CancelReceipt,
  EditOptions,
  ManualRetryOptions,
  ManualRetryReceipt,
  Reschedule,
  SignalArguments,
  TaskControl,
} from "../task/define/control.ts";
import type { Coming, EnqueuedCount, EnqueueRequest } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import type { TaskHeaders } from "../task/define/headers.ts";
import { parseWith } from "../task/define/input.ts";
import { refuseTransaction } from "../task/define/inputs.ts";
import { aroundEnqueue, type EnqueuedKind, type Middleware } from "../task/define/middleware.ts";
import { Registry } from "../task/define/registry.ts";
import type { IfRevision } from "../task/if-revision.ts";
import { requireId } from "../task/keys/names.ts";
import { storeAsOf } from "../task/read/as-of.ts";
import { inputOf } from "../task/read/task-payloads.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { Consumer, type TakenTask } from "./consumer.ts";
import {
  type BeginNew,
  EnqueuedTally,
  type EnqueueReceipt,
  enqueuePart,
  receiptOf,
  unconfirmed,
} from "./enqueue/enqueue.ts";
import type { Sending } from "./enqueue/enqueue-batch.ts";
import { enqueueClaimed } from "./enqueue/enqueue-claimed.ts";
import { enqueueEach } from "./enqueue/enqueue-each.ts";
import { depositTasks, inboxFor } from "./enqueue/enqueue-in-transaction.ts";
import { enqueueMany, type HandleMaker } from "./enqueue/enqueue-many.ts";
import {
  type EncodedSpec,
  encodeSpec,
  idOf,
  requireSource,
  requireTimes,
  takenRequest,
  withHeaders,
} from "./enqueue/spec.ts";
import { UsedLimits } from "./limits/declare-limits.ts";
import { cancelTask } from "./moves/cancel.ts";
import {
  type Edit,
  editPart,
  resolveEdit,
  resolveManualRetry,
  resolveReschedule,
} from "./moves/edit.ts";
import { redrivePart } from "./moves/redrive.ts";
import { keyOfSent, sendSignal, signalOf } from "./moves/signal.ts";
import {
  type DeadLetterListOptions,
  type DeadLetterPage,
  listDeadLetters,
} from "./queues/dead-letters.ts";
import { listQueues, type QueueView } from "./queues/queue-view.ts";
import { listWaitingTasks, type WaitingPage } from "./queues/waiting-tasks.ts";
import { listWorkers, type WorkerView } from "./queues/worker-view.ts";
import { type RetryEndedOptions, type RetryManyReport, retryMany } from "./retry-many.ts";
import type { TaskWhy } from "./why/reason.ts";
import { whyOf } from "./why/why.ts";

/**
 * The producers' side: enqueues tasks, and edits, cancels and retries them.
 *
 * Every change is a guarded commit, retried on conflict, so any number of callers in any number of
 * processes may use it at once.
 *
 * @deprecated Programs use `app.tasks`, which calls this.
 */
export class Broker implements TaskControl {
  readonly #store: Store;
  readonly #world: LoopWorld;
  readonly #payloadBytesMax: number;
  readonly #registry: Registry;
  readonly #nextSequence: IdSource;
  readonly #consumer: Consumer;
  readonly #turns = new TurnByKey();
  readonly #tally = new EnqueuedTally();
  readonly #middleware: readonly Middleware[];
  readonly #limits: UsedLimits;
  readonly #begin: BeginNew;

  /** @internal Validates inputs with the schemas of the tasks in `registry`. */
  constructor(
    store: Store,
    world: LoopWorld,
    payloadBytesMax: number,
    registry: Registry = new Registry([]),
    middleware: readonly Middleware[] = [],
    begin: BeginNew = (part, commit) => commit(part),
  ) {
    this.#store = store;
    this.#world = world;
    this.#payloadBytesMax = payloadBytesMax;
    this.#registry = registry;
    this.#middleware = middleware;
    this.#begin = begin;
    this.#nextSequence = createIdSource(world.clock, world.random);
    this.#limits = new UsedLimits(store);
    this.#consumer = new Consumer(store, world, payloadBytesMax);
  }

  /**
   * Enqueues a task; resolves when it is durable. `wait` bounds how long that may take.
   *
   * @throws NotJsonError, PayloadTooLargeError before anything is written.
   * @throws StoreNearlyFullError (`STORE_NEARLY_FULL`) when the store has no room for new tasks.
   * @throws IdTakenError (`ID_TAKEN`) when its id belongs to a task of another name.
   * @throws StoreError when the task was not accepted, or the answer was lost; enqueuing it again
   *   with its `id` is safe.
   */
  async enqueue(request: EnqueueRequest, wait?: WaitOptions): Promise<EnqueueReceipt> {
    const taken = takenRequest(request, this.#payloadBytesMax);
    if (taken.tx !== undefined) {
      const receipts = await this.#sending(wait, ({ store }) => this.#deposit([taken], store));
      return receipts[0] as EnqueueReceipt;
    }
    const sequence = this.#nextSequence();
    const call = { ...kindOf(request), count: 1 };
    const told = ({ id }: EnqueueReceipt) => ({ id, count: 1 });
    try {
      return await this.#sending(wait, async ({ store, one }) => {
        const { limits } = request.options.settings;
        if (limits) await store.until(() => this.#limits.use(limits));
        const enqueue = (headers: TaskHeaders) => {
          const facts = { createdAt: this.#world.clock.now(), sequence };
          return one(encodeSpec(withHeaders(taken, headers), facts));
        };
        return aroundEnqueue(this.#middleware, call, enqueue, told, store.signal);
      });
    } catch (error) {
      throw unconfirmed(error, taken, idOf(taken, sequence));
    }
  }

  /**
   * Enqueues any number of tasks, in order; see `broker/enqueue/enqueue-many.ts`.
   *
   * @throws EnqueuePartialError (`ENQUEUE_PARTIAL`) when some of them were not confirmed.
   */
  enqueueMany(
    requests: Iterable<Coming<EnqueueRequest>>,
    handleOf: HandleMaker,
    wait?: WaitOptions,
  ): Promise<TaskHandle[]> {
    return this.#sending(wait, async (first) => {
      const { store } = first;
      const checked: EnqueueRequest[] = [];
      const createdAt = this.#world.clock.now();
      const breather = new Breather(this.#world.clock);
      requireSource(requests, Symbol.iterator);
      for (const coming of requests) {
        const request = coming instanceof Promise ? await coming : coming;
        checked.push(takenRequest(request, this.#payloadBytesMax, `[${checked.length}]`));
        requireTimes(request, createdAt);
        const { limits } = request.options.settings;
        if (limits) await store.until(() => this.#limits.use(limits));
        if (breather.isDue) await store.until(() => breather.breathe());
      }
      if (!checked[0]) return [];
      if (checked.some(({ tx }) => tx !== undefined)) {
        return (await this.#deposit(checked, store)).map((receipt) => handleOf(receipt));
      }
      const enqueue = (headers: TaskHeaders) => {
        const world = {
          sending: this.#sending,
          clock: this.#world.clock,
          nextSequence: this.#nextSequence,
          encode: (request: EnqueueRequest, sequence: string) =>
            encodeSpec(withHeaders(request, headers), { createdAt, sequence }),
          handleOf,
        };
        return enqueueMany(world, checked, first);
      };
      const call = { ...kindOf(checked[0]), count: checked.length };
      const told = ({ length }: readonly TaskHandle[]) => ({ count: length });
      return aroundEnqueue(this.#middleware, call, enqueue, told, store.signal);
    });
  }

  /**
   * Enqueues tasks of one kind as they are produced; see `broker/enqueue/enqueue-each.ts`.
   *
   * @throws EnqueueCutError (`ENQUEUE_CUT`) saying how many were accepted.
   */
  async enqueueEach(
    requests: AsyncIterator<EnqueueRequest>,
    kind: EnqueuedKind,
    wait?: WaitOptions,
  ): Promise<EnqueuedCount> {
    requireSource(requests, "next");
    const encode = (headers: TaskHeaders) => (request: EnqueueRequest, index: number) => {
      const taken = takenRequest(request, this.#payloadBytesMax, `[${index}]`);
      refuseTransaction(taken);
      const facts = { createdAt: this.#world.clock.now(), sequence: this.#nextSequence() };
      return encodeSpec(withHeaders(taken, headers), facts);
    };
    const call = { ...kind, count: undefined };
    const told = ({ accepted }: EnqueuedCount) => ({ count: accepted });
    return this.#sending(wait, (first) => {
      const enqueue = (headers: TaskHeaders) => {
        const world = { sending: this.#sending, encode: encode(headers) };
        return enqueueEach(world, this.#limited(requests), first);
      };
      return aroundEnqueue(this.#middleware, call, enqueue, told, first.store.signal);
    });
  }

  /** @deprecated Use `app.tasks.take`. */
  dequeue(id: string): Promise<TakenTask | undefined> {
    return this.#consumer.take(requireId(id));
  }

  /** @deprecated Use `app.tasks.edit`. */
  async update(id: string, change: EditOptions): Promise<Revision> {
    const edit = resolveEdit("update", change, this.#world.clock.now());
    return this.#edit(id, edit);
  }

  /** Changes when a waiting task becomes ready; see `TaskHandle.reschedule`. */
  async reschedule(id: string, when: Reschedule): Promise<Revision> {
    return this.#edit(id, resolveReschedule(when, this.#world.clock.now()));
  }

  /** @deprecated Replaces the input, whatever it is. Use `app.tasks.edit(id, { input })`. */
  async edit(id: string, input: unknown): Promise<Revision> {
    return this.#edit(id, { input: { value: input } });
  }

  /**
   * Cancels a task: at once if it waits, through its worker if it runs; see
   * `broker/moves/cancel.ts`.
   *
   * @throws TaskNotFoundError (`TASK_NOT_FOUND`) when there is no such task.
   */
  cancel(id: string, options?: CancelOptions): Promise<CancelReceipt> {
    return cancelTask(this.#store, this.#world, id, options);
  }

  /**
   * Sends a signal, which is kept until the task asks for it; see `broker/moves/signal.ts`.
   *
   * @throws TaskNotFoundError, TaskEndedError, NotJsonError or PayloadTooLargeError.
   */
  async signal(...[id, signal, value, options = {}]: SignalArguments): Promise<Revision> {
    const sent = signalOf(signal, value, options, this.#payloadBytesMax);
    return sendSignal(this.#store, this.#world.clock, this.#nextSequence, requireId(id), sent);
  }

  /** @internal See `TaskControl.sendAsking`. */
  async sendAsking(
    ...[id, signal, value, options = {}]: SignalArguments
  ): ReturnType<TaskControl["sendAsking"]> {
    const once = { id: options.id ?? this.#nextSequence() };
    const sent = { ...signalOf(signal, value, once, this.#payloadBytesMax), asks: true as const };
    const at = await sendSignal(
      this.#store,
      this.#world.clock,
      this.#nextSequence,
      requireId(id),
      sent,
    );
    return { key: keyOfSent(id, sent), at };
  }

  /**
   * Runs an ended task again, as a new generation with the same id; see `broker/moves/redrive.ts`.
   *
   * @throws TaskNotFoundError (`TASK_NOT_FOUND`), or TaskNotEndedError (`TASK_NOT_ENDED`).
   * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) when another task has its `unique` key.
   */
  async retry(id: string, options: ManualRetryOptions = {}): Promise<ManualRetryReceipt> {
    const { clock } = this.#world;
    const edit = this.#taken(resolveManualRetry(options, clock.now()));
    const sequence = this.#nextSequence();
    const decide = async (task: StoredTask) => {
      await this.#parseInput(task.spec.name, edit);
      const part = await redrivePart(this.#store, task, edit, { clock, sequence });
      return { part, answer: (task.state?.generation ?? 1) + 1 };
    };
    const { answer, revision } = await changeTask(this.#store, requireId(id), decide, edit);
    return { id, revision, generation: answer };
  }

  /** See `app.tasks.retryMany`. */
  async retryMany(options: RetryEndedOptions = {}): Promise<RetryManyReport> {
    const { clock } = this.#world;
    this.#taken(resolveEdit("retryMany change", options?.change ?? {}, clock.now()));
    return retryMany({ store: this.#store, clock }, (...given) => this.retry(...given), options);
  }

  /** @deprecated Use `app.tasks.failed`. */
  deadLetters(options: DeadLetterListOptions = {}): Promise<DeadLetterPage> {
    const { clock } = this.#world;
    return listDeadLetters(storeAsOf(this.#store, clock, options?.at), clock, options);
  }

  /** Explains why a task is in its present state; see `broker/why/why.ts`. */
  async why(id: string): Promise<TaskWhy> {
    return whyOf(this.#store, this.#world.clock, requireId(id));
  }

  /** Removes a task that waits or has ended. */
  remove(id: string, options?: IfRevision): Promise<boolean> {
    return removeTask(this.#store, requireId(id), options);
  }

  /** Lists waiting tasks of one queue or all in key order: by shard, then as they are taken. */
  list(options: { queue?: string; limit?: number; cursor?: string } = {}): Promise<WaitingPage> {
    return listWaitingTasks(this.#store, this.#world.clock, options);
  }

  /** @deprecated Use `app.queues.list`. */
  queues(): Promise<QueueView[]> {
    return listQueues(this.#store, this.#world.clock.now());
  }

  /** @deprecated Use `app.workers.list`. */
  workers(): Promise<WorkerView[]> {
    return listWorkers(this.#store);
  }

  /** Returns tasks that are still held by `app.tasks.take` to their queues. */
  close(): Promise<void> {
    return this.#consumer.close();
  }

  async *#limited(requests: AsyncIterator<EnqueueRequest>): AsyncGenerator<EnqueueRequest, void> {
    for await (const request of { [Symbol.asyncIterator]: () => requests }) {
      const { limits } = request.options.settings;
      if (limits) await this.#limits.use(limits);
      yield request;
    }
  }

  readonly #sending: Sending = (wait, act) =>
    boundedBy(wait, { store: this.#store, clock: this.#world.clock }, (store) =>
      act({ store, one: (encoded) => this.#enqueue(encoded, store) }),
    );

  async #enqueue(encoded: EncodedSpec, store: BoundedStore): Promise<EnqueueReceipt> {
    const { spec, bytes, debounce } = encoded;
    const claim = claimOf(spec);
    let receipt: EnqueueReceipt;
    if (claim === undefined) {
      const commit = async (part: Part) => (await store.commit([part]))[0] as PartResult;
      receipt = receiptOf(spec, await this.#begin(enqueuePart(spec, bytes), commit));
    } else {
      const enqueue = () => enqueueClaimed(store, this.#world.clock, encoded);
      // All calls of a debounce change the same task, so concurrent ones would only conflict.
      const inTurn = () => this.#turns.pass(claim, enqueue);
      receipt = await (debounce ? store.until(inTurn) : enqueue());
    }
    this.#tally.add(spec, receipt);
    this.#tally.tell();
    return receipt;
  }

  /** Enqueues in the transaction of the requests; see `enqueue/enqueue-in-transaction.ts`. */
  async #deposit(requests: readonly EnqueueRequest[], store: BoundedStore) {
    const inbox = inboxFor(store, requests);
    const [first] = requests as readonly [EnqueueRequest];
    for (const { options } of requests) {
      const { limits } = options.settings;
      if (limits) await store.until(() => this.#limits.use(limits));
    }
    const enqueue = async (headers: TaskHeaders) => {
      const createdAt = this.#world.clock.now();
      const tasks = requests.map((request) => {
        const sequence = this.#nextSequence();
        return { ...encodeSpec(withHeaders(request, headers), { createdAt, sequence }), sequence };
      });
      const receipts = await depositTasks(store, inbox, first.tx, tasks);
      for (const [at, { spec }] of tasks.entries())
        this.#tally.add(spec, receipts[at] as EnqueueReceipt);
      this.#tally.tell();
      return receipts;
    };
    const call = { ...kindOf(first), count: requests.length };
    const told = ([one, ...more]: readonly EnqueueReceipt[]) =>
      one && more.length === 0 ? { id: one.id, count: 1 } : { count: requests.length };
    return aroundEnqueue(this.#middleware, call, enqueue, told, store.signal);
  }

  async #edit(id: string, given: Edit): Promise<Revision> {
    const edit = this.#taken(given);
    const decide = async (task: StoredTask) => {
      const part = editPart(task, edit, this.#world.clock.now());
      await this.#parseInput(task.spec.name, edit);
      return { part, answer: undefined };
    };
    const { revision } = await changeTask(this.#store, requireId(id), decide, edit);
    return revision;
  }

  /** Copies the input, so that later changes to it have no effect. */
  #taken(edit: Edit): Edit {
    if (!edit.input) return edit;
    const value = inputOf(edit.input.value, this.#payloadBytesMax);
    return { ...edit, input: { value } };
  }

  async #parseInput(name: string, { input }: Edit): Promise<void> {
    if (!input) return;
    await parseWith(this.#registry.find(name)?.input, `input of ${name}`, input.value);
  }
}

function kindOf({ name, options }: EnqueueRequest): EnqueuedKind {
  return { name, queue: options.settings.queue };
}
