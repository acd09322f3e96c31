/**
 * The undos of steps (rule 11). Each has a record from the moment its step begins, and runs as a
 * function step under that key. Only its code comes from the handler: whether there is something
 * to undo, and the result, come from the records of its step.
 */
import { createDeferred } from "../../../base/deferred.ts";
import { publish } from "../../../base/events.ts";
import { copyJson } from "../../../base/json.ts";
import { isDirective, snooze } from "../../../task/define/outcome.ts";
import { type StepContext, type StepOptions, UndoFailedError } from "../../../task/define/steps.ts";
import { attachedKey } from "../../../task/forgotten-steps.ts";
import { START } from "../../../task/history-position.ts";
import { hasBegun } from "../../../task/records/current.ts";
import { isFinal } from "../../../task/records/state.ts";
import type { Remembered } from "../../../task/step-record.ts";
import { isUndoing, type UndoResult, undosIn } from "../../../task/undo.ts";
import { hasSucceeded } from "../engine/manual-retry.ts";
import { undoMissing } from "../engine/misuse.ts";
import type { Step } from "../engine/step.ts";
import type { Workflow } from "../engine/workflow.ts";
import { FunctionWork } from "./function.ts";

/** How a step is undone. */
export interface Undo extends Pick<StepOptions, "retry" | "timeout"> {
  run(result: unknown, step: StepContext): unknown;
}

/**
 * How long to wait before checking again whether a step has stopped, `waitedMs` after it was told.
 */
export function checkAgainMs(waitedMs: number): number {
  return Math.min(Math.max(50, Math.ceil(waitedMs / 2)), 10_000);
}

/** The undos of one call of a handler. */
export class Undos {
  /**
   * `"replay"`: the workflow is being undone, and the handler is replayed until it has given the
   * undos. `"undo"`: it has done so, and is abandoned.
   */
  phase: "replay" | "undo" | undefined;
  readonly #flow: Workflow;
  /** By the keys of their steps, in the order in which these were requested. */
  readonly #given = new Map<string, { readonly step: Step; readonly undo: Undo }>();
  readonly #requested = new Map<string, Step>();
  readonly #ofLosers: Promise<unknown>[] = [];
  /** The keys of steps that have succeeded, and whose undos the replay has yet to give. */
  readonly #missing = new Set<string>();
  readonly #replayed = createDeferred<void>();
  /** A step without a record at which the replay has stopped. */
  #blockedAt: string | undefined;

  constructor(flow: Workflow) {
    const { host, journal } = flow;
    this.#flow = flow;
    if (!isUndoing(host.attempt.state)) return;
    this.phase = "replay";
    for (const key of this.#unfinished()) {
      const stored = journal.get(key);
      if (stored && hasSucceeded(stored, journal.tasks.get(key))) this.#missing.add(key);
    }
  }

  /** Whether the handler has given all undos that are needed. */
  get areGiven(): boolean {
    return this.#missing.size === 0;
  }

  /** Resolves when a replay can give no further undo that is needed. */
  get replayed(): Promise<void> {
    return this.#replayed.promise;
  }

  /** Called when the handler requests a step that has an undo. */
  add(step: Step, undo: Undo): void {
    step.hasUndo = true;
    this.#given.set(step.key, { step, undo });
    if (this.#missing.delete(step.key) && this.areGiven) this.endReplay();
  }

  /** Called before a step starts. Returns the write that must come first, if there is one. */
  begins({ key, name, facts, hasUndo }: Step): Promise<unknown> | undefined {
    const { host, journal } = this.#flow;
    const stored = hasUndo ? this.#recordOf(key) : undefined;
    // A finished undo had nothing to do, and its step runs again after a manual retry.
    if (!hasUndo || (stored && !stored.record.done)) return undefined;
    host.declaresUndo();
    const at = { late: 0, askedAfter: facts.askedAfter ?? START };
    return journal.write(attachedKey(key, "undo"), { kind: "function", name, ...at });
  }

  /** Undoes the steps that have lost a race; `undefined` if none of them has begun with an undo. */
  ofLosers(steps: readonly Step[]): Promise<void> | undefined {
    const lost = new Set(steps.map(({ key }) => key));
    const keys = [...this.#given.keys()].filter((key) => lost.has(key) && this.#recordOf(key));
    if (keys.length === 0) return undefined;
    const undone = this.#inReverse(keys);
    this.#ofLosers.push(undone.catch(() => {}));
    return undone;
  }

  /** Resolves when the losers of all races are undone; `undefined` if there were none. */
  get losersUndone(): Promise<unknown> | undefined {
    return this.#ofLosers.length > 0 ? Promise.all(this.#ofLosers) : undefined;
  }

  /** Stops the functions that have an undo. Awaits their records, and those of running undos. */
  stop(): Promise<unknown> {
    const steps = [...this.#given.values()].map(({ step }) => step);
    const stopping = [...steps, ...this.#requested.values()].map(({ work }) => {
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
    const isNew = ({ stored, kind }: Step) => !stored && kind !== "race";
    this.#blockedAt = [...this.#flow.open].find(isNew)?.name;
    this.#flow.open.clear();
    this.#requested.clear();
    this.#replayed.resolve();
  }

  /** Undoes all steps. @throws UndoFailedError (`UNDO_FAILED`) after the last one. */
  all(): Promise<void> {
    this.endReplay();
    const open = this.#unfinished();
    const known = [...this.#given.keys()].filter((key) => open.includes(key));
    return this.#inReverse([...new Set([...known, ...open])]);
  }

  #recordOf(key: string): Remembered | undefined {
    return this.#flow.journal.get(attachedKey(key, "undo"));
  }

  #unfinished(): string[] {
    const undos = [...undosIn(this.#flow.journal.recordsOf(""))];
    return undos.filter(([, { record }]) => !record.done || record.error).map(([key]) => key);
  }

  async #inReverse(keys: readonly string[]): Promise<void> {
    const { phase } = this;
    for (const key of keys.toReversed()) {
      // A race that is replayed leaves the rest of its losers to `all`.
      if (phase !== this.phase) return new Promise(() => {});
      const step = this.#requested.get(key) ?? this.#request(key);
      const isNew = !step.hasEnded;
      await step.promise.catch(() => {});
      if (isNew) this.#report(key);
    }
    const records = keys.map((key) => (this.#recordOf(key) as Remembered).record);
    const failed = records.filter(({ error }) => error);
    const names = failed.map(({ name }) => name).join(", ");
    if (failed[0]) throw new UndoFailedError(this.#flow.host.attempt.id, names, failed[0].error);
  }

  #request(key: string): Step {
    const { host, journal } = this.#flow;
    const last = this.#recordOf(key) as Remembered;
    const { name = key, askedAfter = START, error, generation = 1 } = last.record;
    // A manual retry runs a failed undo again; a replay needs its failure first.
    const runsAgain = error && generation < journal.generation && this.phase !== "replay";
    const seed = {
      name: `undo of ${name}`,
      key: attachedKey(key, "undo"),
      stored: runsAgain ? undefined : last,
      facts: { kind: "function", name, late: 0, askedAfter } as const,
    };
    const since = host.world.clock.now();
    const run = async (context: StepContext) => {
      const end = await this.#endOf(key);
      if (!end) return snooze(checkAgainMs(host.world.clock.now() - since), "its step to stop");
      return typeof end === "string" ? end : this.#call(key, end.value, context);
    };
    const policy = this.#given.get(key)?.undo ?? {};
    const step = this.#flow.requestInternal(seed, (own) => new FunctionWork(own, run, policy));
    // It is awaited even if the running code has inherited the scope of a loser.
    step.listeners.add({ isGone: false });
    this.#requested.set(key, step);
    return step;
  }

  #report(key: string): void {
    const { attempt, spec } = this.#flow.host;
    const { name = key, result, error } = (this.#recordOf(key) as Remembered).record;
    const about = { id: attempt.id, name: spec.name, step: name };
    if (error) publish("etask:task:undo-failed", { ...about, failure: error });
    if (result === "undone" || result === "cut-off")
      publish("etask:task:undo", { ...about, result });
  }

  async #call(key: string, value: unknown, context: StepContext): Promise<unknown> {
    const given = this.#given.get(key);
    if (!given) throw undoMissing(this.#recordOf(key)?.record.name ?? key, this.#blockedAt);
    const returned = await given.undo.run(copyJson(value), context);
    return isDirective(returned) ? returned : "undone";
  }

  /** How a step has ended; `undefined` if it is still running. */
  async #endOf(key: string): Promise<{ readonly value: unknown } | UndoResult | undefined> {
    const { host, journal } = this.#flow;
    const { work } = this.#given.get(key)?.step ?? {};
    const record = journal.get(key)?.record;
    if (record?.done) return record.error ? "needless" : { value: record.result };
    if (record?.kind !== "task") {
      if (work?.kind === "task") return "needless";
      return work instanceof FunctionWork && work.running ? undefined : "cut-off";
    }
    const { state } = await journal.readTask(key, journal.revision);
    if (!state || !isFinal(state.state)) return undefined;
    if (isUndoing(state) && state.error)
      throw new UndoFailedError(`${host.attempt.id}/${key}`, "its steps", state.error.cause);
    if (state.state === "succeeded") return { value: state.result };
    return state.state === "cancelled" && hasBegun(state) ? "cut-off" : "needless";
  }
}
