/**
 * Implements `ctx.run`, a step that runs as a child task. The child's id follows from the step's
 * name, so no attempt creates a second one. The step's own record only says that the child was
 * requested; the result comes from the child's state.
 *
 * Normally the step is `new` until `check` has validated its input, and `ready` until the child is
 * created (`prepare`, then `started`). It is `open` until `read` finds that the child has ended.
 *
 * The input may be the promise of other `ctx.run` steps, its "source", as in
 * `ctx.run(ship, ctx.run(pack, order))`. The step is then `blocked` until these have ended. If the
 * task takes its input unchanged, the step can be "chained": the worker that ends the source
 * creates the child, while the workflow sleeps on.
 *
 * `madeNow(fn)` calls `fn` at once, and returns a getter that gives its result or throws its error.
 */

import { AsyncResource } from "node:async_hooks";
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { copyJson } from "../../../base/values/json.ts";
import { madeNow } from "../../../base/values/made-now.ts";
import { type BytesMax, enlarged } from "../../../base/values/payload.ts";
import type { StepStart } from "../../../broker/moves/asleep.ts";
import { inputFrom } from "../../../broker/moves/next-steps.ts";
import { StoreError } from "../../../store/store-errors.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import { limitsFollowInput } from "../../../task/define/limit-options.ts";
import { type RunOptions, StepFailedError, StepMisusedError } from "../../../task/define/steps.ts";
import { type TakenInput, takeInput } from "../../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { failureOf, type TaskFailure } from "../../../task/failure.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { Joined } from "../../../task/records/records.ts";
import { isFinal } from "../../../task/records/state.ts";
import { ownTags, tagsFollowInput } from "../../../task/tags.ts";
import type { Started } from "../engine/host.ts";
import type { Draft, TaskRead } from "../engine/journal.ts";
import type { Engine, Step, StepWork } from "../engine/step.ts";
import type { Waits } from "../engine/waits.ts";
import { unobserved } from "../heuristics/awaited.ts";
import {
  childDraft,
  childId,
  childRequest,
  childSpec,
  failureOfChild,
  idTaken,
  lostItsRace,
  newTask,
  noSpace,
  surrounded,
} from "./child.ts";
import { PermitsAbove } from "./held-above.ts";
import { redriveChild } from "./redrive-child.ts";

/** The most steps in the source of a chained step. With more, the handler starts the child. */
const JOIN_MAX = 4;

const NOT_READ: TaskRead = { seenAt: 0, seenTime: 0, revision: 0 };

/** Steps whose results are the input of another one. */
export interface StepSource extends Joined {
  readonly steps: readonly TaskWork[];
}

/** The work of one `ctx.run`. */
export class TaskWork implements StepWork {
  readonly step: Step;
  readonly kind = "task";
  /** The child exists, and is not waiting to run again after a manual retry. */
  hasStarted = false;
  readonly #id: string;
  readonly #task: RegisteredTask;
  /** The option `streams`: readers of the workflow also get the child's streams. */
  readonly #hasShownStreams: boolean;
  readonly #inputBytesMax: BytesMax;
  readonly #source: StepSource | undefined;
  /** The enqueue request without its input, as it was when the handler called `ctx.run`. */
  readonly #draft: (() => EnqueueRequest) | undefined;
  /** The async context in which the handler requested it, so that traces work. */
  readonly #asyncContext: AsyncResource | undefined;
  /** The input as it was given, or a function that validates it against the task's schema. */
  #givenInput: (() => ReturnType<typeof takeInput>) | undefined;
  /** The validated input. */
  #input: TakenInput | undefined;
  /** The request with the headers from middleware. */
  #request: EnqueueRequest | undefined;
  /** The transaction that creates the child. `marker` is the step's record, which it writes too. */
  #start: (StepStart & { readonly marker: Draft }) | undefined;
  /** The child, if it has failed and is to run again after a manual retry. */
  #childToRerun: StoredTask | undefined;
  /** Caches whether the step is chained, for the wait that is being planned. */
  #chained: { readonly waits: Waits; readonly is: boolean } | undefined;

  constructor(
    step: Step,
    task: RegisteredTask,
    input: unknown,
    { streams = false, largeResult = false, ...options }: Omit<RunOptions, "as">,
    source: StepSource | undefined,
  ) {
    this.step = step;
    const { engine, stored, key } = step;
    const { journal, host } = engine;
    this.#id = childId(host.attempt.id, key);
    this.#task = task;
    this.#hasShownStreams = streams;
    this.#inputBytesMax = largeResult ? enlarged(host.resultBytesMax) : host.resultBytesMax;
    if (!streams) host.streams?.hides(key);
    this.#source = source;
    for (const before of source?.steps ?? []) before.step.isInput = true;
    // A step with a record needs its request again only after a manual retry.
    if (!stored || journal.retry) {
      this.#draft = madeNow(() => childDraft(task, host, { ...options, largeResult }));
      this.#asyncContext = new AsyncResource("etask.step");
      if (!source) this.#givenInput = madeNow(() => takeInput(task, input, this.#inputBytesMax));
    }
    // The record itself has an error only if the child could not be created.
    const { error } = stored?.record ?? {};
    const generation = generationOf(stored?.record);
    if (!stored || (error && journal.retry?.forgets(key, generation))) this.#awaitInput();
    else if (error) step.end(stored);
    else this.#applyRead(journal.tasks.get(key) as TaskRead);
  }

  /** Whether its start runs a failed task again. */
  get isRerun(): boolean {
    return this.#childToRerun !== undefined;
  }

  async check(): Promise<void> {
    try {
      this.#draft?.();
      const given = this.#givenInput?.();
      this.#input = typeof given === "function" ? await given() : given;
      if (this.step.state.is === "new") this.step.state = { is: "ready" };
    } catch (error) {
      this.step.refuse(error);
    }
  }

  /** Called after a pause in which the store had no space. */
  start(): void {
    this.step.state = { is: "ready" };
  }

  async read(): Promise<void> {
    this.#applyRead(await this.step.engine.journal.readTask(this.step.key));
  }

  /** Called when the step has lost a race. A child that exists is cancelled by the race. */
  stop(): void {
    if (!this.hasStarted)
      this.step.refuse(new StepFailedError(this.step.name, lostItsRace(this.#id)));
  }

  /**
   * Prepares the transaction that creates the child, and returns it if the input is known. A failed
   * child that is to run again is retried right here instead. Calls the enqueue middleware once.
   */
  async prepare(): Promise<StepStart | undefined> {
    const { journal } = this.step.engine;
    const prepare = () =>
      this.#asyncContext?.runInAsyncScope(() => this.#prepare()) as Promise<void>;
    try {
      if (!this.#start) await journal.withRetry(prepare);
    } catch (error) {
      // These errors end the attempt. A step may only fail with an error that a replay gets too.
      if (error instanceof StoreError || this.#childToRerun) throw error;
      // The step cannot be chained. The handler will start it later, and gets the error then.
      if (this.step.state.is === "blocked") return undefined;
      // A deadlock over permits is recorded, since the next attempt might not find it again.
      if (error instanceof StepMisusedError) await this.#fail(failureOf(error));
      else this.step.refuse(error);
    }
    return this.step.state.is === "ready" ? this.#start : undefined;
  }

  /** Handles the result of the commit that creates its task. */
  async started({ is, revision }: Started): Promise<void> {
    const { journal, host } = this.step.engine;
    if (is === "taken" || is === "no room") journal.tasks.delete(this.step.key);
    if (is === "taken") return this.#fail(idTaken(this.#id));
    if (is === "no room") this.step.state = noSpace(host);
    else {
      journal.stored(this.#start?.marker as Draft, revision);
      this.#applyRead({ ...NOT_READ, seenAt: is === "created" ? revision : 0 });
    }
  }

  /** Adds to `waits` what this step waits for. With `wakes`, the child's end wakes the handler. */
  waitsOn(waits: Waits, wakes: boolean): void {
    const { state } = this.step;
    if (state.is === "ready" && this.#start) waits.starts.add(this.#start);
    if (state.is === "blocked" && !this.#isChained(waits)) {
      // The handler must start it, so it wakes when these steps have ended.
      const open = this.#source?.steps.filter(({ step }) => step.state.is !== "closed") ?? [];
      for (const { step } of open) waits.needs(this.#source as StepSource, step);
    } else if (wakes && state.is !== "paused") {
      waits.names.add(this.step.name);
      waits.tasks.set(this.#id, this.hasStarted ? this.#revision : undefined);
    }
  }

  get #revision(): number {
    return this.step.engine.journal.tasks.get(this.step.key)?.revision ?? 0;
  }

  /** Sets the step's state from a read of the child. */
  #applyRead(read: TaskRead): void {
    const { journal } = this.step.engine;
    const { seenAt, seenTime, failed, first } = read;
    journal.tasks.set(this.step.key, read);
    // A manual retry may have discarded ("forgotten") the child's failure, so that it runs again.
    const isForgotten = ({ spec }: StoredTask) =>
      journal.retry?.forgets(this.step.key, spec.parent?.generation ?? 0);
    const reruns = failed && isForgotten(failed);
    // If the child's undos were retried later, the history keeps the child's first end.
    const { state, revision } =
      first && !isForgotten(first) ? { state: first.state, revision: first.stateRevision } : read;
    this.#childToRerun = reruns ? failed : undefined;
    this.hasStarted = !reruns;
    if (!reruns) this.#showStreams();
    if (reruns) this.#awaitInput();
    else if (!state || !isFinal(state.state)) this.step.state = { is: "open", seenAt, seenTime };
    else {
      const result =
        state.state === "succeeded"
          ? { value: copyJson(state.result) }
          : {
              error: new StepFailedError(this.step.name, failureOfChild(this.#id, state), this.#id),
            };
      const position = [revision, this.step.key, 0] as const;
      this.step.state = { is: "ended", position, revision, time: state.at, result };
    }
  }

  #showStreams(): void {
    const { engine, key, name } = this.step;
    if (this.#hasShownStreams && !engine.isClosed) engine.host.shows?.(key, name, engine.prefix);
  }

  /** Makes the step wait for the results of its source, if it has one, and then for `check`. */
  #awaitInput(): void {
    const source = this.#source;
    this.step.state = { is: source ? "blocked" : "new" };
    const take = (results: readonly unknown[]) => {
      if (!source || this.step.state.is !== "blocked") return;
      this.#givenInput = madeNow(() =>
        takeInput(this.#task, inputFrom(results, source), this.#inputBytesMax),
      );
      this.step.state = { is: "new" };
      this.step.engine.loop.wake();
    };
    const refuse = (error: unknown) => {
      this.step.refuse(error);
      this.step.engine.loop.wake();
    };
    if (source)
      Promise.all(source.steps.map(({ step }) => unobserved(step.promise))).then(take, refuse);
  }

  async #prepare(): Promise<void> {
    const { host, journal, undos } = this.step.engine;
    const input = this.step.state.is === "ready" ? this.#input : undefined;
    const declared = input && undos.begins(this.step);
    if (declared) await declared;
    if (this.#childToRerun) {
      // An earlier run may have passed the child's streams on to readers. Store that this has
      // stopped before the child writes again.
      if (!this.#hasShownStreams) await host.streams?.flush();
      const draft = this.#draft?.() as EnqueueRequest;
      const { askedAfter } = this.step.facts;
      if (!input) return;
      await redriveChild(host, this.step.key, this.#childToRerun, input, draft, askedAfter);
      return this.#applyRead(NOT_READ);
    }
    // Without its input, the step is prepared only for chaining. That is impossible if the tags, a
    // schema, `wrap` or a limit need the input first.
    const { input: schema, wrap, limit } = this.#task;
    if (!input && tagsFollowInput(this.#task.tags)) return;
    if (!input && (schema || wrap || limitsFollowInput(limit) || this.#request)) return;
    const draft = this.#draft?.() as EnqueueRequest;
    await new PermitsAbove(host).requirePermits(childRequest(draft, this.#id, input ?? {}));
    this.#request ??= await surrounded(host, draft, 1);
    if (!input) return;
    const marker = journal.draft(this.step.key, {
      ...this.step.facts,
      ...(!this.#source && { direct: 1 }),
    });
    const { generation } = journal;
    // `taken` is the record to write instead if an unrelated task has the child's id.
    const taken = { ...this.step.facts, done: 1, error: idTaken(this.#id), generation };
    const task = newTask(host, childRequest(this.#request, this.#id, input), [marker.write]);
    this.#start = { ...task, marker, taken: journal.draft(this.step.key, taken).write };
    this.#showStreams();
  }

  async #fail(error: TaskFailure): Promise<void> {
    const { generation } = this.step.engine.journal;
    this.step.end(await this.step.save({ done: 1, error, generation }));
  }

  /** Whether the child will be created while the workflow sleeps. Decides once for each `waits`. */
  #isChained(waits: Waits): boolean {
    if (this.#chained?.waits !== waits) this.#chained = { waits, is: this.#chain(waits) };
    return this.#chained.is;
  }

  /**
   * Adds the step to the chained ones of this sleep, if it can be. Returns whether it was added.
   */
  #chain(waits: Waits): boolean {
    const { host } = this.step.engine;
    const { steps, ...joined } = this.#source as StepSource;
    if (!waits.isSleep || !this.#request || steps.length > JOIN_MAX) return false;
    // Only the handler can show its streams.
    if (this.#hasShownStreams) return false;
    const isUnderWay = (task: TaskWork) =>
      task.step.state.is === "blocked" ? task.#isChained(waits) : task.step.state.is !== "paused";
    if (!steps.every((task) => !task.step.isLost && isUnderWay(task))) return false;
    // The worker that ends the source will create the child from this spec.
    const spec = childSpec(host, childRequest(this.#request, this.#id, {}));
    // These times count from the child's creation, whose time is not known yet.
    if (spec.deadlineAt !== undefined || spec.expiresAt !== undefined) return false;
    // That worker may be too old to store an `atMostOnce` task in its format.
    if (spec.atMostOnce) return false;
    // It may also be too old to index the child's tags.
    if (ownTags(spec).length > 0) return false;
    // Or it may be too old to read a workflow that has used `again()` or undos. Besides, the
    // handler must record an undo before its step starts.
    if (host.spec.round || host.attempt.state.undo || this.step.hasUndo) return false;
    const { kind: _kind, of: _of, ...asked } = this.step.facts;
    const running = steps.filter(({ step }) => step.state.is === "open");
    const next = { after: steps.map((step) => step.#id), asked, ...joined, spec };
    return waits.chain(next, new Map(running.map((step) => [step.#id, step.#revision])));
  }
}

/**
 * Creates the children of these steps now, rather than in the commit that puts the task to sleep.
 */
export async function startTasks(engine: Engine, steps: readonly TaskWork[]): Promise<void> {
  const { host, journal } = engine;
  await journal.flush();
  if (engine.isClosed || host.cancel) return;
  const starts = await mapConcurrent(steps, (step) => step.prepare());
  const ready = steps.filter((_, index) => starts[index]);
  if (ready.length === 0 || engine.isClosed || host.cancel) return;
  // The attempt may end before the store answers, and must know that these children may exist.
  for (const { step } of ready) journal.tasks.set(step.key, NOT_READ);
  const isRunningChild = ({ work }: Step) => work instanceof TaskWork && work.hasStarted;
  const noneRuns = ![...engine.open].some(isRunningChild);
  const tasks = starts.filter((start) => start !== undefined);
  const answers = await host.commits.start(tasks, noneRuns);
  await Promise.all(ready.map((step, index) => step.started(answers[index] as Started)));
}
