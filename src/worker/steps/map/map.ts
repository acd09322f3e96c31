/**
 * `ctx.map`: a task for each input, or for each chunk of inputs.
 *
 * The inputs are stored first (`map-inputs.ts`). Then the tasks start in the order of their inputs,
 * with at most `open` of them unfinished at a time. Their ids follow from their index, so no
 * attempt starts a task twice. When the last one has ended, the map's event is recorded.
 */

import { AsyncResource } from "node:async_hooks";
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { InvalidOptionsError, RecordMalformedError } from "../../../base/errors.ts";
import { madeNow } from "../../../base/values/made-now.ts";
import { requireInteger, requireOneOf } from "../../../base/values/options.ts";
import { isBudget } from "../../../broker/limits/budget-cache.ts";
import { StoreError } from "../../../store/store-errors.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import { type MapOptions, StepFailedError, StepMisusedError } from "../../../task/define/steps.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { type AbortReason, failureOf, type TaskFailure } from "../../../task/failure.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { generationOf } from "../../../task/records/current.ts";
import { hasHolders } from "../../../task/records/limit-record.ts";
import type { Position, StepRecord, StoredStep } from "../../../task/steps/step-record.ts";
import type { StepFacts } from "../engine/journal.ts";
import type { Reading, Step, StepWork } from "../engine/step.ts";
import { UNREAD } from "../engine/step-state.ts";
import { TASKS_MAX, type Waits } from "../engine/waits.ts";
import { cancelTasks, cancelUnstarted } from "../kinds/cancel-tasks.ts";
import {
  childDraft,
  childId,
  childRequest,
  idTaken,
  lostItsRace,
  newTask,
  noSpace,
  surrounded,
} from "../kinds/child.ts";
import { PermitsAbove } from "../kinds/held-above.ts";
import { redriveChild } from "../kinds/redrive-child.ts";
import { Tries } from "../kinds/tries.ts";
import { requireNoPublishedHook } from "./chunk-hook.ts";
import { countOf, type GivenInputs, takeInputs } from "./given-inputs.ts";
import { MANY_MAX, MapInputs, tooManyTasks } from "./map-inputs.ts";
import { indexInStep, MapResults, nameOfOne } from "./map-results.ts";
import { MapTasks, type OpenTask } from "./map-tasks.ts";

/** Most tasks that are prepared at once. */
const BLOCK = 1_000;

/** A step that consists of many tasks. */
export class MapWork implements StepWork {
  readonly step: Step;
  readonly kind = "tasks";
  readonly #inputs: MapInputs;
  readonly #task: RegisteredTask;
  readonly #tasks: MapTasks;
  readonly #tries: Tries;
  readonly #openMax: number;
  readonly #collects: boolean;
  /** Number of inputs per task, if several. */
  readonly #chunk: number | undefined;
  /** Number of tasks, if the inputs are a list. */
  readonly #count: number | undefined;
  /** The generation of its stored inputs, if a manual retry has come since. Its record keeps it. */
  readonly #retriedFrom: number | undefined;
  /** The request for each task, without its input. */
  #draft: (() => EnqueueRequest) | undefined;
  #given: (() => GivenInputs) | undefined;
  /** The checked inputs, if they are a list. Once stored, they only serve a manual retry. */
  #list: readonly TakenInput[] = [];
  /** Number of tasks, once the inputs are stored. */
  #total: number | undefined;
  #begun: number;
  #open: readonly OpenTask[] = [];
  /** What it does when it is started. */
  #next: () => Promise<unknown> = () => this.#startTasks();
  /** It has lost a race. */
  #isStopped = false;
  /** Its record, if it has ended with an error. */
  #failedRecord: StepRecord | undefined;
  /** The async context in which the handler requested it, so that traces work. */
  readonly #asyncContext = new AsyncResource("etask.step");

  constructor(
    step: Step,
    task: RegisteredTask,
    inputs: Iterable<unknown> | AsyncIterable<unknown>,
    { open = MANY_MAX, failures = "stop", chunk, ...options }: Omit<MapOptions, "as">,
  ) {
    this.step = step;
    this.#task = task;
    const { engine, stored, key } = step;
    const { host, journal } = engine;
    const record = stored?.record;
    const { done, error, failed, tally } = record ?? {};
    const generation = generationOf(record);
    childId(host.attempt.id, nameOfOne(key, 0));
    this.#inputs = new MapInputs(engine, step);
    this.#tries = new Tries(step);
    this.#tasks = new MapTasks(engine, key, generation === journal.generation ? tally : undefined);
    this.#openMax = open;
    this.#collects = failures === "collect";
    this.#begun = record?.begun ?? 0;
    this.#total = record?.total ?? (record?.all === 1 ? this.#begun : undefined);
    this.#chunk = this.#total === undefined ? chunk : record?.chunk;
    const reruns = failed && journal.retry?.[error ? "forgets" : "redoes"](key, generation);
    if (stored && done && !reruns) {
      this.#end(stored);
      return;
    }
    requireOptions(task, { open, failures, ...(chunk !== undefined && { chunk }) });
    this.#draft = madeNow(() => childDraft(task, host, options, this.#chunk !== undefined));
    this.#count = countOf(inputs, this.#chunk);
    // After a manual retry, a list of the same length may replace what has not succeeded.
    const isRetried = journal.retry?.redoes(key, generation);
    this.#retriedFrom = isRetried && this.#total !== undefined ? generation : undefined;
    const needsInputs = this.#total === undefined || (isRetried && this.#count === this.#total);
    if (needsInputs) {
      this.#given = madeNow(() => {
        if ((this.#count ?? 0) > MANY_MAX) throw tooManyTasks(this.step.name);
        return takeInputs(inputs, { task, chunk: this.#chunk, bytesMax: host.resultBytesMax });
      });
    }
    const isSource = needsInputs && this.#count === undefined;
    this.step.state = isSource ? this.#tries.resumed(record) : needsInputs ? { is: "new" } : UNREAD;
  }

  tally(): { readonly known: number; readonly ended: number } {
    if (this.#failedRecord && !this.#isStopped) {
      const ended = this.#begun * successRate(this.#failedRecord);
      return { known: this.#total ?? this.#begun, ended };
    }
    if (this.step.hasEnded) return { known: this.#begun, ended: this.#begun };
    const known = this.#total ?? this.#count ?? Number.POSITIVE_INFINITY;
    // A failure that stops the map is no progress, nor are the tasks that it cancels.
    return { known, ended: this.#tasks.ended * (this.#collects ? 1 : successRate(this.#tasks)) };
  }

  /** A list that is wrong fails in the same way in every call, so that needs no record. */
  async check(): Promise<void> {
    try {
      this.#draft?.();
      const list: TakenInput[] = [];
      for await (const input of this.#given?.()(0) ?? []) list.push(input);
      this.#list = list;
      if (this.step.state.is === "new")
        this.step.state = this.#total === undefined ? { is: "ready" } : UNREAD;
    } catch (error) {
      this.step.refuse(error);
    }
  }

  start(): void {
    // A generator that has thrown is used up, so only another call of the handler has a new one.
    const mayStart = this.#tries.failed !== "in this call" && this.#tries.claim();
    this.step.state = { is: mayStart ? "working" : "deferred" };
    if (mayStart)
      this.#asyncContext.runInAsyncScope(() => this.step.engine.loop.during(() => this.#work()));
  }

  abort(reason: AbortReason): void {
    this.#tries.abort(reason);
  }

  stop(): void {
    this.#tries.stop();
    this.#isStopped = true;
    if (this.#total === undefined && this.step.state.is !== "ended")
      this.step.refuse(this.#lostError);
  }

  async read({ time }: Reading): Promise<void> {
    const tasks = this.#tasks;
    const { open, seenAt, hasUnstarted } = await tasks.read(this.#begun, this.#list);
    this.#open = open;
    if (!tasks.isSame) this.#list = [];
    // A stopping worker starts no task, but must still see the open ones fail in time (rule 3).
    const remaining = this.step.engine.host.isStopping ? 1 : this.#openMax;
    if (this.#isFailing && hasUnstarted) {
      const reason = `Another task of the step ${this.step.name} has failed`;
      this.#later(() => cancelUnstarted(this.step.engine, this.step.key, reason));
    } else if (this.#hasMore && open.length < remaining) this.#later(() => this.#startTasks());
    else if (open.length > 0) this.step.state = { is: "open", seenAt, seenTime: time };
    else this.step.state = { is: "arrived", ...tasks.last };
  }

  async record(_cause: unknown, position: Position): Promise<void> {
    const { inputs, failed, failure, last } = this.#tasks;
    const unfinished = this.#hasTasksLeft ? lostItsRace(this.step.name) : undefined;
    const error = this.#isFailing ? failure?.error : unfinished;
    const end = { inputs, failed, time: last.time, position };
    const failedAt = this.#isFailing && failure?.input && { failedInput: failure.input };
    await this.#finish(error ? { ...end, failed: Math.max(1, failed), error, ...failedAt } : end);
  }

  waitsOn(waits: Waits, wakes: boolean): void {
    if (this.step.state.is !== "open") return;
    if ((!this.#collects && !this.#isFailing) || this.#usesBell) waits.failures = true;
    // The task of a chunk succeeds even if an input fails, so only its end reveals that failure.
    const mayFailSilently = this.#chunk !== undefined && !this.#collects;
    // Any end lets another task start. Otherwise only the last end matters.
    const needsEnd = wakes || this.#isFailing || mayFailSilently;
    const last = needsEnd && !this.#hasMore ? waits.pick(this.#open) : undefined;
    const tasks = this.#hasMore ? this.#open.slice(0, TASKS_MAX) : last ? [last] : [];
    for (const { id, revision } of tasks) waits.tasks.set(id, revision);
    const count = this.#begun === 1 ? "1 task" : `${this.#begun} tasks`;
    if (tasks.length === 0) return;
    const name = `${this.step.name} (${count})`;
    waits.names.add(name);
    if (this.#isFailing) waits.stopped.add(name);
  }

  /** A task has failed, so no further one starts. */
  get #isFailing(): boolean {
    return !this.#collects && this.#tasks.failure !== undefined;
  }

  get #hasTasksLeft(): boolean {
    return this.#begun < (this.#total ?? 0) || this.#tasks.again.length > 0;
  }

  /** Whether further tasks will start. */
  get #hasMore(): boolean {
    return this.#hasTasksLeft && !this.#isFailing && !this.#isStopped;
  }

  /** More tasks are open than a sleep can list, so their ends write the bell key to wake it. */
  get #usesBell(): boolean {
    return this.#hasMore && this.#openMax > TASKS_MAX && this.#openMax < (this.#total ?? 0);
  }

  get #lostError(): StepFailedError {
    return new StepFailedError(this.step.name, lostItsRace(this.step.name));
  }

  /** Does something once all known events have been delivered, which may make it needless. */
  #later(next: () => Promise<unknown>): void {
    this.#next = next;
    this.step.state = { is: "paused", until: 0 };
  }

  async #work(): Promise<void> {
    try {
      await this.#next();
      if (this.#isStopped) await cancelTasks(this.step.engine, [this.step.key]);
      if (this.step.state.is === "working") this.step.state = UNREAD;
    } catch (error) {
      // A replay might not get the same error from the store.
      if (error instanceof StoreError || this.step.engine.isClosed) throw error;
      // A later attempt may have used the inputs up. Then this write ends the present one.
      if (error instanceof RecordMalformedError) await this.step.save(this.#facts());
      // Recorded, because other tasks may hold the permits in the next attempt.
      if (error instanceof StepMisusedError) await this.#fail(failureOf(error));
      else this.step.refuse(error);
    }
  }

  /** Stores the inputs, unless that was done, and starts as many tasks as `open` allows. */
  async #startTasks(): Promise<void> {
    if (this.#chunk !== undefined && this.#begun === 0) {
      await requireNoPublishedHook(this.step.engine.host, this.#task);
    }
    this.#total ??= await this.#storeInputs();
    const remaining = this.#openMax - this.#open.length;
    if (this.#tasks.again.length > 0) return this.#startAgain(this.#tasks.takeAgain(remaining));
    const end = Math.min(this.#begun + remaining, this.#total ?? 0);
    while (this.#begun < end && !this.#isStopped && !this.step.engine.isClosed) {
      const stored = await this.#inputs.from(this.#begun, Math.min(end - this.#begun, BLOCK));
      const inputs = stored.map((input, at) => this.#list[this.#begun + at] ?? input);
      if (!(await this.#startBlock(inputs))) return;
      this.#begun += inputs.length;
      const continues = this.#begun < end && !this.#isStopped;
      if (continues && !this.#inputs.isUsedUp(this.#begun)) continue;
      await this.#inputs.begun(this.#begun, this.#facts());
    }
  }

  async #startAgain(tasks: readonly StoredTask[]): Promise<void> {
    const { host } = this.step.engine;
    await mapConcurrent(tasks, async (task) => {
      const input = this.#list[indexInStep(task)] ?? task.spec;
      await redriveChild(host, this.step.key, task, input, this.#draft?.() as EnqueueRequest);
    });
  }

  /** Returns the number of tasks; `undefined` if the source has failed. */
  async #storeInputs(): Promise<number | undefined> {
    const first = this.#begun;
    const store = (inputs: Iterable<TakenInput> | AsyncIterable<TakenInput>) =>
      this.#inputs.store(inputs, first, this.#facts);
    if (this.#count !== undefined) {
      const list = this.#list.slice(first);
      this.#list = [];
      return store(list);
    }
    this.#draft?.();
    const given = this.#given?.() as GivenInputs;
    const end = await this.#tries.once(({ signal }) => store(given(first, signal)), this.#facts);
    if (end && "error" in end) await this.#fail(end.error);
    if (this.#isStopped && !end) this.step.refuse(this.#lostError);
    return end && "value" in end ? end.value : undefined;
  }

  /** Returns whether all of the tasks exist now. */
  async #startBlock(inputs: readonly TakenInput[]): Promise<boolean> {
    const { host } = this.step.engine;
    const plain = this.#draft?.() as EnqueueRequest;
    const wakes = this.#usesBell && { wakes: 1 as const };
    const parent = { ...(plain.parent as NonNullable<typeof plain.parent>), ...wakes };
    const draft = { ...plain, parent, ...(this.#chunk !== undefined && { chunk: true as const }) };
    const above = new PermitsAbove(host);
    // Usually no permit is held above, and there may be thousands of inputs.
    const hasBudget = ({ limits = draft.options.settings.limits }: TakenInput) =>
      limits?.some(isBudget);
    for (const input of parent.held ? inputs : inputs.filter(hasBudget)) {
      await above.requirePermits(childRequest(draft, this.step.key, input));
    }
    const request = await surrounded(host, draft, inputs.length);
    const idOf = (at: number) =>
      childId(host.attempt.id, nameOfOne(this.step.key, this.#begun + at));
    if (host.cancel || this.step.engine.isClosed || this.#isStopped) return false;
    const taskOf = (input: TakenInput, at: number) =>
      newTask(host, this.#stopping(childRequest(request, idOf(at), input)), []);
    const answers = await host.commits.start(inputs.map(taskOf));
    const taken = answers.findIndex(({ is }) => is === "taken");
    if (taken >= 0) throw new StepMisusedError(idTaken(idOf(taken)).message);
    const isFull = answers.some(({ is }) => is === "no room");
    if (isFull) this.step.state = noSpace(host);
    return !isFull;
  }

  /** Makes a failed task keep its permits until the map has stopped. */
  #stopping(request: EnqueueRequest): EnqueueRequest {
    const { limits = [] } = request.options.settings;
    const held = limits.filter(hasHolders);
    if (this.#collects || held.length === 0 || !request.parent) return request;
    // A workflow that needs such a permit to resume could never stop the map.
    const isShared = this.step.engine.host.spec.limits?.some(
      ({ name, kind }) => kind === "running" && held.some((limit) => limit.name === name),
    );
    return isShared ? request : { ...request, parent: { ...request.parent, stops: 1 } };
  }

  /** The step's record until it is over. */
  readonly #facts = (total = this.#total): Partial<StepFacts> => {
    const { tally } = this.#tasks;
    return {
      ...(total === undefined ? this.#tries.count > 0 && { tries: this.#tries.count } : { total }),
      ...(total !== undefined && this.#chunk !== undefined && { chunk: this.#chunk }),
      begun: this.#begun,
      ...(total === this.#begun && { all: 1 }),
      ...(tally && { tally }),
      ...(this.#retriedFrom !== undefined && { generation: this.#retriedFrom }),
    };
  };

  #fail(error: TaskFailure): Promise<void> {
    return this.#finish({ inputs: this.#begun, failed: 1, error });
  }

  async #finish(end: Partial<StepFacts>): Promise<void> {
    const { tally: _past, ...facts } = this.#facts();
    const generation = end.failed ? { generation: this.step.engine.journal.generation } : undefined;
    this.#end(await this.step.save({ ...facts, done: 1, ...end, ...generation }));
  }

  #end(stored: StoredStep): void {
    const { engine, key } = this.step;
    if (stored.record.error) this.#failedRecord = stored.record;
    this.step.end(stored, { value: new MapResults(engine, key, stored) });
  }
}

/** The share of the ended inputs that have succeeded. */
function successRate({ inputs = 0, failed = 0 }: Pick<StepRecord, "inputs" | "failed">): number {
  return inputs > failed ? (inputs - failed) / inputs : 0;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
function requireOptions(task: RegisteredTask, { open, failures, chunk }: MapOptions): void {
  requireInteger("chunk", chunk ?? 1, 1, MANY_MAX);
  if (chunk !== undefined && (task.isolate ?? "inline") !== "inline") {
    throw new InvalidOptionsError(
      `${task.name} runs isolated, so it cannot be chunked. Remove the chunk option.`,
    );
  }
  requireOneOf("failures", failures, ["stop", "collect"]);
  requireInteger("open", open, 1, MANY_MAX);
}
