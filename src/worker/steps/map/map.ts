/**
 * Implements `ctx.map`: one step that runs a child task for each input, or for each chunk of
 * inputs.
 *
 * The engine drives it through these methods:
 * 1. `check` validates the inputs if they are an array. Any other iterable (a "source") is read
 *    later, with retries like a `ctx.step`.
 * 2. `start` stores all inputs, and creates children in the order of their inputs, until `open` of
 *    them are unfinished. Ids follow from the index, so no attempt creates a child twice.
 * 3. `read` counts the children that have ended, and schedules another `start` if more may begin.
 * 4. `record` stores the map's end when the last child has ended.
 *
 * By default, the first failure stops the map: children that have not started are cancelled. With
 * `failures: "collect"`, all run. After a manual retry, which raises the workflow's "generation",
 * the failed children run again.
 *
 * `madeNow(fn)` calls `fn` at once, and returns a getter that gives its result or throws its error.
 * The numbered rules are in `worker/steps/engine/README.md`.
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
const BLOCK_SIZE = 1_000;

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
  readonly #listTaskCount: number | undefined;
  /** The generation of its stored inputs, if a manual retry has come since. Its record keeps it. */
  readonly #retriedFrom: number | undefined;
  /** The request for each task, without its input. */
  #draft: (() => EnqueueRequest) | undefined;
  /** The inputs that the handler has passed. Unset if the stored ones suffice. */
  #given: (() => GivenInputs) | undefined;
  /** The checked inputs, if they are a list. Once stored, they only serve a manual retry. */
  #list: readonly TakenInput[] = [];
  /** Number of tasks, once the inputs are stored. */
  #total: number | undefined;
  /** The number of children that have been created. */
  #createdCount: number;
  /** The children that were unfinished at the last read. */
  #open: readonly OpenTask[] = [];
  /** What the next call of `start` does: create children, or cancel them after a failure. */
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
    // Called only to throw now if the children's ids would be invalid.
    childId(host.attempt.id, nameOfOne(key, 0));
    this.#inputs = new MapInputs(engine, step);
    this.#tries = new Tries(step);
    this.#tasks = new MapTasks(engine, key, generation === journal.generation ? tally : undefined);
    this.#openMax = open;
    this.#collects = failures === "collect";
    this.#createdCount = record?.begun ?? 0;
    this.#total = record?.total ?? (record?.all === 1 ? this.#createdCount : undefined);
    this.#chunk = this.#total === undefined ? chunk : record?.chunk;
    // Whether a manual retry repeats the failures. A map that has thrown (`error`) is judged like
    // any failed step, and one that has collected its failures by `redoes`.
    const reruns = failed && journal.retry?.[error ? "forgets" : "redoes"](key, generation);
    if (stored && done && !reruns) {
      this.#end(stored);
      return;
    }
    requireOptions(task, { open, failures, ...(chunk !== undefined && { chunk }) });
    this.#draft = madeNow(() => childDraft(task, host, options, this.#chunk !== undefined));
    this.#listTaskCount = countOf(inputs, this.#chunk);
    // After a manual retry, a list of the same length may replace what has not succeeded.
    const isRetried = journal.retry?.redoes(key, generation);
    this.#retriedFrom = isRetried && this.#total !== undefined ? generation : undefined;
    const needsInputs =
      this.#total === undefined || (isRetried && this.#listTaskCount === this.#total);
    if (needsInputs) {
      this.#given = madeNow(() => {
        if ((this.#listTaskCount ?? 0) > MANY_MAX) throw tooManyTasks(this.step.name);
        return takeInputs(inputs, { task, chunk: this.#chunk, bytesMax: host.resultBytesMax });
      });
    }
    const isSource = needsInputs && this.#listTaskCount === undefined;
    this.step.state = isSource ? this.#tries.resumed(record) : needsInputs ? { is: "new" } : UNREAD;
  }

  /** For the workflow's progress: the number of children, and how many of them count as done. */
  tally(): { readonly known: number; readonly ended: number } {
    if (this.#failedRecord && !this.#isStopped) {
      const ended = this.#createdCount * successRate(this.#failedRecord);
      return { known: this.#total ?? this.#createdCount, ended };
    }
    if (this.step.hasEnded) return { known: this.#createdCount, ended: this.#createdCount };
    const known = this.#total ?? this.#listTaskCount ?? Number.POSITIVE_INFINITY;
    // A failure that stops the map is no progress, nor are the tasks that it cancels.
    return { known, ended: this.#tasks.ended * (this.#collects ? 1 : successRate(this.#tasks)) };
  }

  /** Validates an array of inputs. A failure needs no record, since every replay finds it again. */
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
    const { open, seenAt, hasUnstarted } = await tasks.read(this.#createdCount, this.#list);
    this.#open = open;
    if (!tasks.isSame) this.#list = [];
    // A stopping worker creates no child. The map then stays `open` while any child is, so that a
    // failure is still seen in the right order (rule 3).
    const openLimit = this.step.engine.host.isStopping ? 1 : this.#openMax;
    if (this.#isFailing && hasUnstarted) {
      const reason = `Another task of the step ${this.step.name} has failed`;
      this.#schedule(() => cancelUnstarted(this.step.engine, this.step.key, reason));
    } else if (this.#hasMore && open.length < openLimit) this.#schedule(() => this.#startTasks());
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

  /** Adds to `waits` the children whose end must wake the workflow. */
  waitsOn(waits: Waits, wakes: boolean): void {
    if (this.step.state.is !== "open") return;
    if ((!this.#collects && !this.#isFailing) || this.#usesBell) waits.failures = true;
    // The task of a chunk succeeds even if an input fails, so only its end reveals that failure.
    const mayFailSilently = this.#chunk !== undefined && !this.#collects;
    // While children remain to be created, any end lets one start. Otherwise only the last matters.
    const needsEnd = wakes || this.#isFailing || mayFailSilently;
    const last = needsEnd && !this.#hasMore ? waits.pick(this.#open) : undefined;
    const tasks = this.#hasMore ? this.#open.slice(0, TASKS_MAX) : last ? [last] : [];
    for (const { id, revision } of tasks) waits.tasks.set(id, revision);
    const count = this.#createdCount === 1 ? "1 task" : `${this.#createdCount} tasks`;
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
    return this.#createdCount < (this.#total ?? 0) || this.#tasks.again.length > 0;
  }

  /** Whether further tasks will start. */
  get #hasMore(): boolean {
    return this.#hasTasksLeft && !this.#isFailing && !this.#isStopped;
  }

  /**
   * Whether more children may be open than a sleeping workflow can list. Each child then wakes the
   * workflow when it ends, by writing the workflow's notification key (its "bell").
   */
  get #usesBell(): boolean {
    return this.#hasMore && this.#openMax > TASKS_MAX && this.#openMax < (this.#total ?? 0);
  }

  get #lostError(): StepFailedError {
    return new StepFailedError(this.step.name, lostItsRace(this.step.name));
  }

  /**
   * Schedules `next` as a pause of no length. The engine delivers all known events first, which may
   * make the work needless.
   */
  #schedule(next: () => Promise<unknown>): void {
    this.#next = next;
    this.step.state = { is: "paused", until: 0 };
  }

  async #work(): Promise<void> {
    try {
      await this.#next();
      if (this.#isStopped) await cancelTasks(this.step.engine, [this.step.key]);
      if (this.step.state.is === "working") this.step.state = UNREAD;
    } catch (error) {
      // These errors end the attempt. A step may only fail with an error that a replay gets too.
      if (error instanceof StoreError || this.step.engine.isClosed) throw error;
      // Inputs are also missing if a later attempt has taken over and used them up. In that case
      // this write is refused, which ends the present attempt instead of failing the map.
      if (error instanceof RecordMalformedError) await this.step.save(this.#facts());
      // Misuse such as a deadlock over permits is recorded, since a replay might not find it again.
      if (error instanceof StepMisusedError) await this.#fail(failureOf(error));
      else this.step.refuse(error);
    }
  }

  /** Stores the inputs, unless that was done, and starts as many tasks as `open` allows. */
  async #startTasks(): Promise<void> {
    if (this.#chunk !== undefined && this.#createdCount === 0) {
      await requireNoPublishedHook(this.step.engine.host, this.#task);
    }
    this.#total ??= await this.#storeInputs();
    const remaining = this.#openMax - this.#open.length;
    if (this.#tasks.again.length > 0) return this.#startAgain(this.#tasks.takeAgain(remaining));
    const end = Math.min(this.#createdCount + remaining, this.#total ?? 0);
    while (this.#createdCount < end && !this.#isStopped && !this.step.engine.isClosed) {
      const stored = await this.#inputs.from(
        this.#createdCount,
        Math.min(end - this.#createdCount, BLOCK_SIZE),
      );
      const inputs = stored.map((input, at) => this.#list[this.#createdCount + at] ?? input);
      if (!(await this.#startBlock(inputs))) return;
      this.#createdCount += inputs.length;
      // Record the progress at the end, and whenever the pages of inputs in memory are used up.
      const continues = this.#createdCount < end && !this.#isStopped;
      if (continues && !this.#inputs.isUsedUp(this.#createdCount)) continue;
      await this.#inputs.begun(this.#createdCount, this.#facts());
    }
  }

  /**
   * Runs failed children again after a manual retry, with the handler's new input if it has one.
   */
  async #startAgain(tasks: readonly StoredTask[]): Promise<void> {
    const { host } = this.step.engine;
    await mapConcurrent(tasks, async (task) => {
      const input = this.#list[indexInStep(task)] ?? task.spec;
      await redriveChild(host, this.step.key, task, input, this.#draft?.() as EnqueueRequest);
    });
  }

  /** Returns the number of tasks; `undefined` if the source has failed. */
  async #storeInputs(): Promise<number | undefined> {
    const first = this.#createdCount;
    const store = (inputs: Iterable<TakenInput> | AsyncIterable<TakenInput>) =>
      this.#inputs.store(inputs, first, this.#facts);
    if (this.#listTaskCount !== undefined) {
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

  /** Creates the children for the next inputs. Returns whether all of them exist now. */
  async #startBlock(inputs: readonly TakenInput[]): Promise<boolean> {
    const { host } = this.step.engine;
    const plain = this.#draft?.() as EnqueueRequest;
    const wakes = this.#usesBell && { wakes: 1 as const };
    const parent = { ...(plain.parent as NonNullable<typeof plain.parent>), ...wakes };
    const draft = { ...plain, parent, ...(this.#chunk !== undefined && { chunk: true as const }) };
    const above = new PermitsAbove(host);
    // Check for deadlocks and budgets only where needed: there may be thousands of inputs, and
    // usually no ancestor holds a permit.
    const hasBudget = ({ limits = draft.options.settings.limits }: TakenInput) =>
      limits?.some(isBudget);
    for (const input of parent.held ? inputs : inputs.filter(hasBudget)) {
      await above.requirePermits(childRequest(draft, this.step.key, input));
    }
    const request = await surrounded(host, draft, inputs.length);
    const idOf = (at: number) =>
      childId(host.attempt.id, nameOfOne(this.step.key, this.#createdCount + at));
    if (host.cancel || this.step.engine.isClosed || this.#isStopped) return false;
    const taskOf = (input: TakenInput, at: number) =>
      newTask(host, this.#withPermitsKept(childRequest(request, idOf(at), input)), []);
    const answers = await host.commits.start(inputs.map(taskOf));
    const taken = answers.findIndex(({ is }) => is === "taken");
    if (taken >= 0) throw new StepMisusedError(idTaken(idOf(taken)).message);
    const isFull = answers.some(({ is }) => is === "no room");
    if (isFull) this.step.state = noSpace(host);
    return !isFull;
  }

  /**
   * Marks a child so that, if it fails, it keeps its permits until the map has stopped. Otherwise a
   * sibling could take them and start after the failure.
   */
  #withPermitsKept(request: EnqueueRequest): EnqueueRequest {
    const { limits = [] } = request.options.settings;
    const held = limits.filter(hasHolders);
    if (this.#collects || held.length === 0 || !request.parent) return request;
    // A workflow that needs such a permit to resume could never stop the map.
    const isShared = this.step.engine.host.spec.limits?.some(
      ({ name, kind }) => kind === "running" && held.some((limit) => limit.name === name),
    );
    return isShared ? request : { ...request, parent: { ...request.parent, stops: 1 } };
  }

  /** The fields of the map's record while it runs. */
  readonly #facts = (total = this.#total): Partial<StepFacts> => {
    const { tally } = this.#tasks;
    return {
      ...(total === undefined ? this.#tries.count > 0 && { tries: this.#tries.count } : { total }),
      ...(total !== undefined && this.#chunk !== undefined && { chunk: this.#chunk }),
      begun: this.#createdCount,
      ...(total === this.#createdCount && { all: 1 }),
      ...(tally && { tally }),
      ...(this.#retriedFrom !== undefined && { generation: this.#retriedFrom }),
    };
  };

  #fail(error: TaskFailure): Promise<void> {
    return this.#finish({ inputs: this.#createdCount, failed: 1, error });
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
