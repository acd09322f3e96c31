/**
 * Checks everything that belongs to a task with steps: the tasks that are its steps, its remembered
 * results, its signals. All of it must end after the task, be removed together with it, and never
 * start after its end.
 */
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { currentState } from "../../src/task/records/current.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { isForgotten } from "../../src/task/steps/forgotten-steps.ts";
import type { Finding, Invariant } from "./finding.ts";
import type { HistoryCheck } from "./history-check.ts";
import { isNoted, type TaskStep, undoes } from "./task-step.ts";

/**
 * How long a step may continue after its task has ended, without faults: the grace period of a
 * cancel, the 15 s that a worker has beyond it, and two intervals of the Beat.
 */
export const ORPHANED_MS_MAX = 25_000;

/** Checks tasks with steps and what belongs to them. */
export class FamilyCheck {
  readonly findings: Finding[] = [];
  readonly #history: HistoryCheck;
  readonly #parents = new Map<string, string>();
  readonly #steps = new Map<string, Set<string>>();
  /** The keys of a task's remembered results, signals and bell. */
  readonly #kept = new Map<string, Set<string>>();
  /** Active steps of ended tasks, and since when they have been orphaned. */
  readonly #orphans = new Map<string, number>();
  /** Ended tasks that have lost some of what belongs to them. */
  readonly #torn = new Set<string>();

  constructor(history: HistoryCheck) {
    this.#history = history;
  }

  /** Checks one revision with its time; `HistoryCheck` has replayed it already. */
  step({ events }: WatchBatch, steps: readonly TaskStep[], at: number): void {
    for (const event of events) {
      const owner = ownerOf(event.key);
      if (owner !== undefined) this.#keep(owner, event);
      else if (parseTaskKey(event.key)?.part === "spec") this.#begin(event, at);
    }
    for (const step of steps) {
      if (step.next?.state === "running" && !isNoted(step) && !undoes(step.next)) this.#start(step);
      this.#judge(step, at);
    }
  }

  /** Steps that have been orphaned for too long, in a world without faults since `well`. */
  orphans(well: number, at: number): string[] {
    const late = [...this.#orphans].filter(
      ([, since]) => Math.max(since, well) + ORPHANED_MS_MAX < at,
    );
    return late.map(([id]) => id);
  }

  /** A task is taken: none of its ancestors may have ended. */
  #start({ revision, id }: TaskStep): void {
    for (let above = this.#parents.get(id); above; above = this.#parents.get(above)) {
      if (this.#hasEnded(above))
        this.#find("W12", revision, id, `it starts although ${above} has ended`);
    }
  }

  #keep(owner: string, { type, key, modRevision }: WatchEvent): void {
    const kept = setIn(this.#kept, owner);
    if (type === "put") {
      kept.add(key);
      if (this.#history.tasks.get(owner)?.spec) return;
      this.#find("W7", modRevision, key, "it is written although its task does not exist");
      return;
    }
    kept.delete(key);
    if (key.startsWith("step/")) this.#lose(owner, modRevision, key);
  }

  /** A step that is a task is created, changed or removed. */
  #begin(event: WatchEvent, at: number): void {
    const id = parseTaskKey(event.key)?.id ?? "";
    if (event.type === "put") {
      const { parent } = decodeSpec(event.entry.value);
      if (!parent) return;
      this.#parents.set(id, parent.id);
      setIn(this.#steps, parent.id).add(id);
      if (this.#hasEnded(parent.id) && event.entry.version === 1) this.#orphans.set(id, at);
      return;
    }
    const parent = this.#parents.get(id);
    this.#orphans.delete(id);
    if (parent === undefined) return;
    this.#parents.delete(id);
    setIn(this.#steps, parent).delete(id);
    this.#lose(parent, event.modRevision, id);
  }

  /**
   * Something that belongs to a task is removed. Unless it is forgotten, the task must have ended
   * and be removed, too.
   */
  #lose(owner: string, revision: number, what: string): void {
    const { spec } = this.#history.tasks.get(owner) ?? {};
    if (!spec || isForgotten(spec, stepOf(owner, what))) return;
    if (this.#hasEnded(owner)) this.#torn.add(owner);
    else this.#find("W7", revision, what, "it was removed before its task had ended");
  }

  #judge({ revision, id, before, next }: TaskStep, at: number): void {
    const steps = this.#steps.get(id) ?? [];
    if (!next) {
      this.#torn.delete(id);
      for (const step of steps) {
        this.#find("W7", revision, step, "its task was removed before it");
      }
      this.#steps.delete(id);
      // Signals to a task that never had steps are removed later.
      if (before?.steps !== 1) return;
      for (const key of this.#kept.get(id) ?? []) this.#find("W7", revision, key, "it is left");
      return;
    }
    if (isFinal(next.state)) {
      this.#orphans.delete(id);
      const open = [...steps].filter((step) => !this.#hasEnded(step) && !this.#undoes(step));
      for (const step of open) this.#orphans.set(step, this.#orphans.get(step) ?? at);
      return;
    }
    // An undo takes as long as it needs.
    if (undoes(next)) this.#orphans.delete(id);
    for (const step of steps) this.#orphans.delete(step);
    if (this.#torn.delete(id)) {
      this.#find("W7", revision, id, "it continues although some of its steps were removed");
    }
  }

  #undoes(id: string): boolean {
    return undoes(this.#history.tasks.get(id)?.state);
  }

  #hasEnded(id: string): boolean {
    const { spec, state } = this.#history.tasks.get(id) ?? {};
    return spec === undefined || isFinal(currentState(spec, state).state);
  }

  #find(invariant: Invariant, revision: number, subject: string, what: string): void {
    this.findings.push({ invariant, revision, subject, what });
  }
}

/** The task to which a key belongs, if it has steps. */
function ownerOf(key: string): string | undefined {
  return /^(?:step|mail|bell)\/([^#]+)/.exec(key)?.[1];
}

/** The step of a task to which a record or a child belongs. */
function stepOf(owner: string, what: string): string {
  if (what.includes("#")) return what.slice(what.indexOf("#") + 1);
  return what.slice(owner.length + 1).replace(/\.\d{5}$/, "");
}

function setIn(sets: Map<string, Set<string>>, id: string): Set<string> {
  const set = sets.get(id) ?? new Set();
  sets.set(id, set);
  return set;
}
