/**
 * Checks the workflows of `actors/reruns/` by the history: what the tasks of an old run do once a
 * new run has begun (N1), whether the new run waits for them (N2), and idempotency keys (N3).
 */
import { HistoryCheck } from "../../sim/oracle/history-check.ts";
import { isNoted, type TaskStep } from "../../sim/oracle/task-step.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import { continuesAt, currentState, isUndoing } from "../../src/task/records/current.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { isForgotten, stepOfTask } from "../../src/task/steps/forgotten-steps.ts";
import { type Batch, CART, RERUN_PREFIX } from "../actors/reruns/workflows.ts";
import type { ChaosFinding } from "./finding.ts";

/** A way to begin a new run. A `late signal` is one that the worker finds as the run ends. */
type Way = "retry" | "from" | "delay" | "limit" | "input" | "again" | "signal" | "late signal";

/** The work that an attempt does, as far as its idempotency keys depend on it. */
export interface Taken {
  readonly spec: SpecRecord;
  /** The revision that created the task. */
  readonly createdAt: number;
  /** How often its input has changed. */
  readonly inputs: number;
}

/** An open task of an old run. */
interface Old {
  readonly top: string;
  readonly way: Way;
  readonly since: number;
}

/** Replays a history. */
export class RerunCheck {
  readonly findings: ChaosFinding[] = [];
  /** The way of each new run whose last run had left open tasks, at its end or later. */
  readonly ways: Way[] = [];
  /** Number of attempts of later runs. */
  laterAttempts = 0;
  /** Every attempt, by `id@fence`. */
  readonly attempts = new Map<string, Taken>();
  readonly #history = new HistoryCheck();
  readonly #known = new Map<string, Taken>();
  readonly #old = new Map<string, Old[]>();
  /** Tasks that had open tasks below them when they ended. */
  readonly #leftOpen = new Set<string>();

  constructor(history: readonly WatchBatch[]) {
    for (const recorded of history) {
      const steps = this.#history.step(recorded).filter(({ id }) => id.startsWith(RERUN_PREFIX));
      for (const { id, next } of steps) if (!next || isFinal(next.state)) this.#old.delete(id);
      for (const step of steps) this.#step(step);
      for (const { type, key } of recorded.events) {
        const id = /^task\/(.+)#spec$/.exec(key)?.[1];
        if (!id?.startsWith(RERUN_PREFIX)) continue;
        if (type === "put") this.#noteSpec(id, recorded.revision);
        else for (const map of [this.#known, this.#old]) map.delete(id);
      }
    }
  }

  #noteSpec(id: string, revision: number): void {
    const spec = this.#history.tasks.get(id)?.spec;
    if (!spec) return;
    const last = this.#known.get(id);
    const inputs = (last?.inputs ?? 0) + Number(editionOf(last?.spec) !== editionOf(spec));
    this.#known.set(id, { spec, createdAt: last?.createdAt ?? revision, inputs });
    // A workflow that has not noticed its cancel yet may still create tasks.
    const inherited = last ? [] : (this.#old.get(spec.parent?.id ?? "") ?? []);
    if (inherited.length > 0) this.#old.set(id, inherited);
  }

  #step(step: TaskStep): void {
    const { id, revision, next, task } = step;
    const last = this.#known.get(id);
    if (!next || !task.spec || !last) return;
    if (isFinal(next.state) && this.#openBelow(id).length > 0) this.#leftOpen.add(id);
    const way = wayOf(step, last.spec, task.spec);
    if (way) this.#begin(id, way, revision);
    if (next.state !== "running" || isNoted(step)) return;
    this.attempts.set(`${id}@${revision}`, last);
    if (!isUndoing(next)) this.#checkStart(step, task.spec);
  }

  #begin(top: string, way: Way, since: number): void {
    const open = this.#openBelow(top);
    if (this.#leftOpen.delete(top) || open.length > 0) this.ways.push(way);
    for (const [id] of open) {
      this.#old.set(id, [...(this.#old.get(id) ?? []), { top, way, since }]);
    }
  }

  #checkStart({ id, revision, next }: TaskStep, spec: SpecRecord): void {
    const find = (invariant: "N1" | "N2", what: string) =>
      this.findings.push({ invariant, revision, subject: id, what });
    const [old] = this.#old.get(id) ?? [];
    if (old) find("N1", `it starts although ${old.top} began a new run (${textOf(old)})`);
    else if (this.#isForgotten(spec)) find("N1", "it starts although forgotten");
    if ((next?.generation ?? 1) > 1 || (spec.round ?? 1) > 1) this.laterAttempts += 1;
    for (const [other, olds] of this.#old) {
      const awaited = olds.find(({ top }) => top === id);
      if (!awaited) continue;
      find("N2", `its new run (${textOf(awaited)}) starts before ${other} has ended`);
      break;
    }
  }

  #isForgotten({ id, parent, input }: SpecRecord): boolean {
    const above = this.#known.get(parent?.id ?? "")?.spec;
    if (!above) return false;
    const step = stepOfTask(id.slice(above.id.length + 1), new Set());
    const isStale = editionOf(above) !== editionOf({ input });
    return isStale || isForgotten(above, step) || this.#isForgotten(above);
  }

  #openBelow(top: string): [string, StateRecord][] {
    return [...this.#known.keys()].flatMap((id): [string, StateRecord][] => {
      const { spec, state } = (id.startsWith(`${top}/`) && this.#history.tasks.get(id)) || {};
      const current = spec && currentState(spec, state);
      return current && !isFinal(current.state) ? [[id, current]] : [];
    });
  }
}

/** The way in which a change of state begins a new run, if it does. */
function wayOf({ before, next }: TaskStep, last: SpecRecord, spec: SpecRecord): Way | undefined {
  if (!before || !next || isFinal(next.state) || isUndoing(next)) return undefined;
  if (!isFinal(before.state)) {
    if (before.state !== "running" || spec.round === last.round) return undefined;
    return spec.name === CART ? "late signal" : "again";
  }
  if (spec.name === CART) return "signal";
  if (editionOf(spec) !== editionOf(last)) return "input";
  if (spec.limits?.some(({ kind }) => kind === "unfinished")) return "limit";
  if (continuesAt(next) !== undefined) return "delay";
  return spec.forgot?.quote === last.forgot?.quote ? "retry" : "from";
}

function editionOf(spec: Pick<SpecRecord, "input"> | undefined): number | undefined {
  return (spec?.input as Batch | undefined)?.edition;
}

function textOf({ way, since }: Old): string {
  return `${way}, at revision ${since}`;
}
