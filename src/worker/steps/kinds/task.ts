/**
 * `ctx.run`: another task. Its id follows from the step's name, so no attempt creates a second one,
 * and its state serves as the step's record.
 *
 * Its input may be the results of other tasks. Then it starts when these have ended, even while the
 * handler sleeps (`broker/moves/next-steps.ts`), if its definition takes inputs as they are.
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

/** Most steps that can start another one when they end; after more, the handler starts it. */
const JOIN_MAX = 4;

const NOT_READ: TaskRead = { seenAt: 0, seenTime: 0, revision: 0 };

/** Steps whose results are the input of another one. */
export interface StepSource extends Joined {
  readonly steps: readonly TaskWork[];
}

/** A step that is another task. */
export class TaskWork implements StepWork {
  readonly step: Step;
  readonly kind = "task";
  /** Its task exists, and is not waiting to run again. */
  hasStarted = false;
  readonly #id: string;
  readonly #task: RegisteredTask;
  /** The readers of the workflow get its streams. */
  readonly #hasShownStreams: boolean;
  readonly #inputBytesMax: BytesMax;
  readonly #source: StepSource | undefined;
  /** The request without its input, as of the call. */
  readonly #draft: (() => EnqueueRequest) | undefined;
  /** The async context in which the handler requested it, so that traces work. */
  readonly #asyncContext: AsyncResource | undefined;
  #given: (() => ReturnType<typeof takeInput>) | undefined;
  #input: TakenInput | undefined;
  /** The request with the headers from middleware. */
  #request: EnqueueRequest | undefined;
  #start: (StepStart & { readonly marker: Draft }) | undefined;
  /** Its task, if that has failed and runs again after a manual retry. */
  #failed: StoredTask | undefined;
  /** The last sleep for which it was decided whether the task starts without the handler. */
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
    if (!stored || journal.retry) {
      this.#draft = madeNow(() => childDraft(task, host, { ...options, largeResult }));
      this.#asyncContext = new AsyncResource("etask.step");
      if (!source) this.#given = madeNow(() => takeInput(task, input, this.#inputBytesMax));
    }
    const { error } = stored?.record ?? {};
    const generation = generationOf(stored?.record);
    if (!stored || (error && journal.retry?.forgets(key, generation))) this.#awaitInput();
    else if (error) step.end(stored);
    else this.#applyRead(journal.tasks.get(key) as TaskRead);
  }

  /** Whether its start runs a failed task again. */
  get isRerun(): boolean {
    return this.#failed !== undefined;
  }

  async check(): Promise<void> {
    try {
      this.#draft?.();
      const given = this.#given?.();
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

  stop(): void {
    if (!this.hasStarted)
      this.step.refuse(new StepFailedError(this.step.name, lostItsRace(this.#id)));
  }

  /**
   * Prepares its start, and returns it if its input is known. Runs a failed task again at once.
   * Calls the enqueue middleware once.
   */
  async prepare(): Promise<StepStart | undefined> {
    const { journal } = this.step.engine;
    const prepare = () =>
      this.#asyncContext?.runInAsyncScope(() => this.#prepare()) as Promise<void>;
    try {
      if (!this.#start) await journal.withRetry(prepare);
    } catch (error) {
      // A replay might not get the same error from the store.
      if (error instanceof StoreError || this.#failed) throw error;
      // The handler starts it, and gets the error then.
      if (this.step.state.is === "blocked") return undefined;
      // Recorded, because other tasks may hold the permits in the next attempt.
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

  #applyRead(read: TaskRead): void {
    const { journal } = this.step.engine;
    const { seenAt, seenTime, failed, first } = read;
    journal.tasks.set(this.step.key, read);
    const isForgotten = ({ spec }: StoredTask) =>
      journal.retry?.forgets(this.step.key, spec.parent?.generation ?? 0);
    const reruns = failed && isForgotten(failed);
    const { state, revision } =
      first && !isForgotten(first) ? { state: first.state, revision: first.stateRevision } : read;
    this.#failed = reruns ? failed : undefined;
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

  /** Waits for the steps whose results are its input, unless these have been delivered. */
  #awaitInput(): void {
    const source = this.#source;
    this.step.state = { is: source ? "blocked" : "new" };
    const take = (results: readonly unknown[]) => {
      if (!source || this.step.state.is !== "blocked") return;
      this.#given = madeNow(() =>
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
    if (this.#failed) {
      // An earlier run may have shown it, and that must be taken back before it writes again.
      if (!this.#hasShownStreams) await host.streams?.flush();
      const draft = this.#draft?.() as EnqueueRequest;
      const { askedAfter } = this.step.facts;
      if (!input) return;
      await redriveChild(host, this.step.key, this.#failed, input, draft, askedAfter);
      return this.#applyRead(NOT_READ);
    }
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
    const taken = { ...this.step.facts, done: 1, error: idTaken(this.#id), generation };
    const task = newTask(host, childRequest(this.#request, this.#id, input), [marker.write]);
    this.#start = { ...task, marker, taken: journal.draft(this.step.key, taken).write };
    this.#showStreams();
  }

  async #fail(error: TaskFailure): Promise<void> {
    const { generation } = this.step.engine.journal;
    this.step.end(await this.step.save({ done: 1, error, generation }));
  }

  /** Whether the task starts without the handler, while that sleeps. */
  #isChained(waits: Waits): boolean {
    if (this.#chained?.waits !== waits) this.#chained = { waits, is: this.#chain(waits) };
    return this.#chained.is;
  }

  #chain(waits: Waits): boolean {
    const { host } = this.step.engine;
    const { steps, ...joined } = this.#source as StepSource;
    if (!waits.isSleep || !this.#request || steps.length > JOIN_MAX) return false;
    // Only the handler can show its streams.
    if (this.#hasShownStreams) return false;
    const isUnderWay = (task: TaskWork) =>
      task.step.state.is === "blocked" ? task.#isChained(waits) : task.step.state.is !== "paused";
    if (!steps.every((task) => !task.step.isLost && isUnderWay(task))) return false;
    const spec = childSpec(host, childRequest(this.#request, this.#id, {}));
    // These times count from its start, which is not known yet.
    if (spec.deadlineAt !== undefined || spec.expiresAt !== undefined) return false;
    // The worker that ends the step before may be too old to store it in its format.
    if (spec.atMostOnce) return false;
    // Or too old to index its tags.
    if (ownTags(spec).length > 0) return false;
    // Or too old to read this workflow's state. And an undo is recorded before its step starts.
    if (host.spec.round || host.attempt.state.undo || this.step.hasUndo) return false;
    const { kind: _kind, of: _of, ...asked } = this.step.facts;
    const running = steps.filter(({ step }) => step.state.is === "open");
    const next = { after: steps.map((step) => step.#id), asked, ...joined, spec };
    return waits.chain(next, new Map(running.map((step) => [step.#id, step.#revision])));
  }
}

/** Starts tasks while the attempt continues. */
export async function startTasks(engine: Engine, steps: readonly TaskWork[]): Promise<void> {
  const { host, journal } = engine;
  await journal.flush();
  if (engine.isClosed || host.cancel) return;
  const starts = await mapConcurrent(steps, (step) => step.prepare());
  const ready = steps.filter((_, index) => starts[index]);
  if (ready.length === 0 || engine.isClosed || host.cancel) return;
  // The attempt may end before the answer comes, and must know that these tasks may exist.
  for (const { step } of ready) journal.tasks.set(step.key, NOT_READ);
  const runs = ({ work }: Step) => work instanceof TaskWork && work.hasStarted;
  const noneRuns = ![...engine.open].some(runs);
  const tasks = starts.filter((start) => start !== undefined);
  const answers = await host.commits.start(tasks, noneRuns);
  await Promise.all(ready.map((step, index) => step.started(answers[index] as Started)));
}
