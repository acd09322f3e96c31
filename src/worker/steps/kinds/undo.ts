/**
 * Runs the undos of a workflow's steps: those of all steps when the workflow fails or is cancelled,
 * and those of a branch when it loses a race. They run one at a time, in reverse order (rule 11).
 *
 * An undo goes through these stages:
 * 1. `add` registers its function in memory when the handler requests the step.
 * 2. `begins` writes a record for the undo before the step starts, so that no crash can hide it.
 * 3. To undo a whole workflow, a new attempt replays the handler, which registers the functions
 *    again.
 * 4. Each undo runs like a `ctx.step`, and stores its outcome in its record.
 *
 * Only an undo's code comes from the handler. Whether there is something to undo, and the result
 * that the undo receives, come from the records of its step. A step is "cut off" if it was stopped
 * before it had a result. `unsure` in a record stands for the option `undoIfUnsure`. The numbered
 * rules are in `worker/steps/engine/README.md`.
 */

import { createDeferred } from "../../../base/async/deferred.ts";
import { publish } from "../../../base/events/events.ts";
import { copyJson } from "../../../base/values/json.ts";
import { isDirective, snooze } from "../../../task/define/outcome.ts";
import {
  type StepContext,
  type StepOptions,
  type UndoContext,
  UndoFailedError,
} from "../../../task/define/steps.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { generationOf, hasBegun, isUndoing, UNDO } from "../../../task/records/current.ts";
import { decodeSpec } from "../../../task/records/decode.ts";
import { isFinal } from "../../../task/records/state.ts";
import { attachedKey } from "../../../task/steps/forgotten-steps.ts";
import { idempotencyKeyOf } from "../../../task/steps/idempotency-key.ts";
import { runAsUndo } from "../../../task/steps/in-undo.ts";
import { hasSucceeded, keptIn } from "../../../task/steps/manual-retry.ts";
import type { StoredStep } from "../../../task/steps/step-record.ts";
import { hasUndoBegun, type UndoResult, undosIn } from "../../../task/steps/undo.ts";
import { attachedFacts } from "../engine/journal.ts";
import { undoMissing } from "../engine/misuse.ts";
import type { Engine, Step, StepSeed, StepUndos, StepWork } from "../engine/step.ts";
import { possibleMarkers } from "../no-undo-check.ts";
import { childId } from "./child.ts";
import { checkAgainMs, FunctionWork } from "./function.ts";
import { UndoReplay } from "./undo-replay.ts";

/** How a step is undone. */
export interface Undo extends Pick<StepOptions, "retry" | "timeout"> {
  /** The undo also runs for a step that has failed or was cut off. */
  readonly ifUnsure: boolean;
  run(result: unknown, step: UndoContext): unknown;
}

/** A step that needs its undo. It has no `value` if its outcome is unknown. */
type Undoable = { readonly value?: unknown };

/** The members of a workflow that its undos use. */
interface UndoWorkflow extends Engine {
  readonly open: Set<Step>;
  requestInternal(seed: Omit<StepSeed, "engine" | "scope">, create: (step: Step) => StepWork): Step;
}

/** The undos of one call of a handler. */
export class Undos implements StepUndos {
  /**
   * `undefined` while the workflow runs normally. In `"replay"`, it is being undone, and the
   * handler is replayed to register the undos. In `"undo"`, the handler is abandoned, and the undos
   * run.
   */
  phase: "replay" | "undo" | undefined;
  /** Set in the phase `"replay"`, unless no step needs its undo. */
  replay: UndoReplay | undefined;
  /** The workflow has failed or was cancelled, and its handler receives no new event. */
  isEnding = false;
  readonly #flow: UndoWorkflow;
  /**
   * The registered undos by the keys of their steps, in the order in which these were requested.
   */
  readonly #registered = new Map<string, { readonly step: Step; readonly undo: Undo }>();
  /** The internal steps that run the undos, by the keys of the steps that they undo. */
  readonly #undoSteps = new Map<string, Step>();
  /** One promise for each race whose losers have undos. */
  readonly #ofLosers: Promise<unknown>[] = [];
  /** The keys of steps whose undos the replay has yet to register. */
  readonly #missing = new Set<string>();
  readonly #replayed = createDeferred<void>();
  /** The name of a new step at which the replay got stuck, for the error message. */
  #blockedAt: string | undefined;

  constructor(flow: UndoWorkflow) {
    const { host, journal } = flow;
    this.#flow = flow;
    if (!isUndoing(host.attempt.state)) return;
    this.phase = "replay";
    this.isEnding = true;
    for (const key of this.#unfinished()) {
      const stored = journal.get(key);
      const hasResult = stored && hasSucceeded(stored, journal.tasks.get(key));
      if (hasResult || this.#undoRecordOf(key)?.record.unsure) this.#missing.add(key);
    }
    if (!this.areGiven) this.replay = new UndoReplay(flow, this.#missing);
  }

  /** Whether the handler has registered all undos that are needed. */
  get areGiven(): boolean {
    return this.#missing.size === 0;
  }

  /** Whether this step needs an undo that the handler has yet to register. */
  awaits(key: string): boolean {
    return this.#missing.has(key);
  }

  /** Settles with the replayed handler, or when the replay has delivered all that it can. */
  replayed(handler: Promise<unknown>): Promise<unknown> {
    const settled = handler.finally(() => {
      if (this.replay) this.replay.hasSettled = true;
    });
    return Promise.race([this.#replayed.promise, settled]);
  }

  /** Called when the handler requests a step that has an undo. */
  add(step: Step, undo: Undo): void {
    step.hasUndo = true;
    for (const key of step.keys) {
      this.#registered.set(key, { step, undo });
      this.#missing.delete(key);
    }
  }

  /**
   * Called before a step starts. Writes the record of its undo, and returns that write for the step
   * to await. Returns `undefined` if the step has no undo, or the record is there already.
   */
  begins({ key, name, facts, hasUndo }: Step): Promise<unknown> | undefined {
    const { host, journal } = this.#flow;
    const stored = hasUndo ? this.#undoRecordOf(key) : undefined;
    const unsure = this.#registered.get(key)?.undo.ifUnsure ? 1 : undefined;
    // A record that is `done` is written anew: that undo had nothing to do, and its step now runs
    // again after a manual retry.
    if (!hasUndo || (stored && !stored.record.done && stored.record.unsure === unsure))
      return undefined;
    host.commits.declaresUndo();
    // Only an `unsure` undo runs without a result, so only then must a replay wait for the step.
    const late = unsure && facts.late ? { stepLate: facts.late } : undefined;
    const record = { ...attachedFacts(facts), name, ...(unsure && { unsure }), ...late };
    return journal.write(attachedKey(key, "undo"), record);
  }

  /**
   * Undoes the `steps` that have lost a race. Returns `undefined` if none of them has begun with an
   * undo.
   *
   * `recorded` has the losers' keys from the race's record. After a manual retry has discarded an
   * undone step, the branch no longer gets to its later steps. Only these keys then show that the
   * undo of such a step has failed.
   */
  ofLosers(steps: readonly Step[], recorded: readonly string[]): Promise<void> | undefined {
    const lost = new Set(steps.flatMap(({ keys }) => keys));
    const given = [...this.#registered.keys()].filter(
      (key) => lost.has(key) && this.#undoRecordOf(key),
    );
    const failed = recorded.filter(
      (key) => this.#undoRecordOf(key)?.record.error && this.#keepsFailure(key),
    );
    const keys = [...new Set([...given, ...failed])];
    if (keys.length === 0) return undefined;
    const undone = this.#undoInReverse(keys);
    this.#ofLosers.push(undone.catch(() => {}));
    return undone;
  }

  /** Resolves when the losers of all races are undone; `undefined` if there were none. */
  get losersUndone(): Promise<unknown> | undefined {
    return this.#ofLosers.length > 0 ? Promise.all(this.#ofLosers) : undefined;
  }

  /**
   * Stops the running functions that have an undo, and running undos. Resolves when they have
   * ended.
   */
  stop(): Promise<unknown> {
    this.isEnding = true;
    const steps = [...this.#registered.values()].map(({ step }) => step);
    const stopping = [...steps, ...this.#undoSteps.values()].map(({ work }) => {
      if (!(work instanceof FunctionWork)) return undefined;
      work.stop();
      return work.running;
    });
    return Promise.allSettled(stopping);
  }

  /** Abandons the handler. From now on, only undos run. */
  endReplay(): void {
    if (this.phase === "undo") return;
    this.phase = "undo";
    this.replay = undefined;
    const isNew = ({ stored, kind }: Step) => !stored && kind !== "race";
    this.#blockedAt = [...this.#flow.open].find(isNew)?.name;
    this.#flow.open.clear();
    this.#undoSteps.clear();
    this.#replayed.resolve();
  }

  /** Resolves when the other branches of a handler that has settled have got all their events. */
  finishReplay(): Promise<void> {
    this.#flow.loop.wake();
    return this.#replayed.promise;
  }

  /** Undoes all steps. @throws UndoFailedError (`UNDO_FAILED`) after the last one. */
  async all(): Promise<void> {
    if (this.replay) await this.finishReplay();
    this.endReplay();
    const open = this.#unfinished();
    const known = [...this.#registered.keys()].filter((key) => open.includes(key));
    return this.#undoInReverse([...new Set([...known, ...open])]);
  }

  /** The record of the undo of the step `key`. */
  #undoRecordOf(key: string): StoredStep | undefined {
    return this.#flow.journal.get(attachedKey(key, "undo"));
  }

  /** Whether the last retry has kept the failure of a step's undo. */
  #keepsFailure(key: string): boolean {
    const { host, journal } = this.#flow;
    return keptIn(host.spec, journal.generation)?.includes(attachedKey(key, "undo")) === true;
  }

  /** The keys of the steps whose undos have not run yet, or have failed. */
  #unfinished(): string[] {
    const undos = [...undosIn(this.#flow.journal.recordsOf(""))];
    return undos.filter(([, { record }]) => !record.done || record.error).map(([key]) => key);
  }

  /** Runs the undos of these steps, the last first. A failed undo does not stop the others. */
  async #undoInReverse(keys: readonly string[]): Promise<void> {
    const { phase } = this;
    for (const key of keys.toReversed()) {
      // If the replay has ended meanwhile, this call is for a replayed race. `all` takes over.
      if (phase !== this.phase) return new Promise(() => {});
      const step = this.#undoSteps.get(key) ?? this.#request(key);
      const isNew = !step.hasEnded;
      await step.promise.catch(() => {});
      if (isNew) this.#report(key);
    }
    const records = keys.map((key) => (this.#undoRecordOf(key) as StoredStep).record);
    const failed = records.filter(({ error }) => error);
    const names = failed.map(({ name }) => name).join(", ");
    if (failed[0]) throw new UndoFailedError(this.#flow.host.attempt.id, names, failed[0].error);
  }

  /** Creates the internal step that runs the undo of the step `key`. */
  #request(key: string): Step {
    const { host, journal } = this.#flow;
    const last = this.#undoRecordOf(key) as StoredStep;
    const { name = key, error, unsure } = last.record;
    const generation = generationOf(last.record);
    // A manual retry runs a failed undo again; a replay needs its failure first.
    const runsAgain = error && generation < journal.generation && this.phase !== "replay";
    const seed = {
      name: `undo of ${name}`,
      key: attachedKey(key, "undo"),
      stored: runsAgain && !this.#keepsFailure(key) ? undefined : last,
      facts: { ...attachedFacts(last.record), name, ...(unsure && { unsure }) },
    };
    const since = host.runtime.clock.now();
    const run = async (context: StepContext) => {
      const end = await this.#endOf(key);
      if (!end) return snooze(checkAgainMs(host.runtime.clock.now() - since), "its step to stop");
      return typeof end === "string" ? end : this.#call(key, end, context);
    };
    const policy = this.#registered.get(key)?.undo ?? {};
    const step = this.#flow.requestInternal(seed, (own) => new FunctionWork(own, run, policy));
    // Mark the step as awaited for good. A plain `await` would not count if this code has inherited
    // the async context of a branch that has lost its race.
    step.listeners.add({ isGone: false });
    this.#undoSteps.set(key, step);
    return step;
  }

  #report(key: string): void {
    const { attempt, spec } = this.#flow.host;
    const { name = key, result, error } = (this.#undoRecordOf(key) as StoredStep).record;
    const about = { id: attempt.id, name: spec.name, step: name };
    if (error) publish("etask:task:undo-failed", { ...about, failure: error });
    if (result === "undone" || result === "cut-off")
      publish("etask:task:undo", { ...about, result });
  }

  /**
   * Calls the user's undo function. Returns "undone", or a directive of its own such as a snooze.
   */
  async #call(key: string, end: Undoable, context: StepContext): Promise<unknown> {
    const { spec } = this.#flow.host;
    const registered = this.#registered.get(key);
    const hasResult = "value" in end;
    if (!registered || !(hasResult || registered.undo.ifUnsure)) {
      const name = this.#undoRecordOf(key)?.record.name ?? key;
      throw undoMissing(name, hasResult, registered ? undefined : this.#blockedAt);
    }
    const isTask = registered.step.facts.kind === "task";
    const stepId = isTask
      ? childId(spec.id, key)
      : idempotencyKeyOf(spec, { is: "function", step: key });
    const stepIdempotencyKey = isTask ? await this.#keyOfTask(stepId) : stepId;
    if (!(await this.#begin(key))) return snooze(0, "the end of its task");
    const undo = () =>
      registered.undo.run(copyJson(end.value), { ...context, stepId, stepIdempotencyKey });
    const returned = await runAsUndo(undo);
    return isDirective(returned) ? returned : "undone";
  }

  /**
   * Records that an undo begins, so that a later cancel without undos can show that it may have
   * run. Resolves to false if such a cancel has already ended this task or an ancestor.
   */
  async #begin(key: string): Promise<boolean> {
    const { host, journal } = this.#flow;
    const { record } = this.#undoRecordOf(key) as StoredStep;
    const { at: _at, fence: _fence, generation: _old, ...facts } = record;
    const isFirst = !hasUndoBegun(record);
    if (isFirst) await journal.write(attachedKey(key, "undo"), { ...facts, begun: 1 });
    // That write has proved that the attempt holds its task. Without ancestors, that is enough.
    if (isFirst && possibleMarkers(host.spec).length === 0) return true;
    return !(await host.isTerminated?.());
  }

  /** The idempotency key of a step's task; its id under `runHandler`, which creates no tasks. */
  async #keyOfTask(id: string): Promise<string> {
    const { host, journal } = this.#flow;
    const read = () => host.store.get(taskKey(id, "spec"));
    const entry = await journal.withRetry(read);
    const spec = entry && readOr(entry, decodeSpec);
    return spec ? idempotencyKeyOf(spec, { is: "task" }) : id;
  }

  /**
   * Finds out how a step has ended. Returns an object if its undo must run, with the step's result
   * if that is known. Returns "needless" if there is nothing to undo, "cut-off" if the step was
   * stopped and has no `undoIfUnsure`, and `undefined` if the step is still running.
   */
  async #endOf(key: string): Promise<Undoable | UndoResult | undefined> {
    const { host, journal } = this.#flow;
    const { work } = this.#registered.get(key)?.step ?? {};
    const record = journal.get(key)?.record;
    const isUnsure = this.#undoRecordOf(key)?.record.unsure === 1;
    if (record?.done && !record.error) return { value: record.result };
    if ((record ?? work)?.kind !== "task") {
      if (work instanceof FunctionWork && work.running) return undefined;
      // For `ctx.transaction`, the database knows whether the step has committed.
      if (work instanceof FunctionWork && work.effect) {
        const settled = await work.effect.settle();
        if (settled === "undecided") return undefined;
        return settled === "none" ? "needless" : settled;
      }
      if (isUnsure) return {};
      return record?.error ? "needless" : "cut-off";
    }
    // Its task was never created.
    if (!record || record.error) return "needless";
    const { state } = await journal.readTask(key);
    if (!state || !isFinal(state.state)) return undefined;
    // The child is a workflow whose own undo has failed.
    if (isUndoing(state) && state.error)
      throw new UndoFailedError(`${host.attempt.id}/${key}`, "its steps", state.error.cause);
    if (state.state === "succeeded") return { value: state.result };
    // The child never began, or has returned after its cancel and then undone its own steps.
    if (!hasBegun(state) || state.cancel?.returned) return "needless";
    if (isUnsure) return {};
    return state.state === "cancelled" && state.undo !== UNDO.done ? "cut-off" : "needless";
  }
}
