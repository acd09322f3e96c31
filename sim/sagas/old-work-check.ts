/** R4 and R5: old work is barred in the commit that begins a new run, and that run waits for it. */
import { isFinal } from "../../src/task/records/state.ts";
import { isNoted, type TaskStep, undoes } from "../oracle/task-step.ts";
import type { Find } from "./check.ts";
import type { Lineage, RevisionChanges } from "./lineage.ts";

/** Judges takes and permits by the tasks that were open when a workflow began its run. */
export class OldWorkCheck {
  readonly #lineage: Lineage;
  readonly #find: Find;
  /** The open tasks of earlier runs, by the workflow that has begun a new one. */
  readonly #old = new Map<string, Set<string>>();
  /** Children whose failed undos a person has retried. They had ended, and still count as such. */
  readonly #repairs = new Set<string>();

  constructor(lineage: Lineage, find: Find) {
    this.#lineage = lineage;
    this.#find = find;
  }

  /** Checks one revision. */
  step({ steps, runs, specs }: RevisionChanges): void {
    const isOpen = (id: string) => this.#lineage.isOpen(id);
    for (const { id, before, next } of steps) {
      if (!next || isFinal(next.state)) this.#repairs.delete(id);
      else if (before?.state === "failed" && undoes(next) && !this.#runsAbove(id)) {
        this.#repairs.add(id);
      }
    }
    for (const { id } of runs) {
      const below = this.#lineage.below(id).filter((task) => !this.#repairs.has(task));
      this.#old.set(id, new Set(below));
    }
    for (const [owner, old] of this.#old) {
      // An old workflow that still runs may create further tasks.
      for (const id of specs.keys()) {
        if (old.has(this.#lineage.now(id)?.spec.parent?.id ?? "")) old.add(id);
      }
      for (const id of old) if (!isOpen(id)) old.delete(id);
      if (old.size === 0) this.#old.delete(owner);
    }
    for (const step of steps) if (!isNoted(step) && !undoes(step.next)) this.#check(step);
  }

  /** The old tasks for which a workflow waits with its new run. */
  awaitedBy(id: string): readonly string[] {
    const waits = this.#lineage.isOpen(id) && !undoes(this.#lineage.stateOf(id));
    return waits ? [...(this.#old.get(id) ?? [])] : [];
  }

  /** Whether its parent runs, and so may have retried it. */
  #runsAbove(id: string): boolean {
    const parent = this.#lineage.now(id)?.spec.parent?.id ?? "";
    return this.#lineage.stateOf(parent)?.state === "running";
  }

  #check({ revision, id, before, next }: TaskStep): void {
    const starts = next?.state === "running";
    for (const [owner, old] of starts ? this.#old : []) {
      if (old.has(id)) this.#find("R4", revision, id, `it starts although ${owner} has a new run`);
    }
    const [awaited] = this.#old.get(id) ?? [];
    if (awaited === undefined) return;
    const find = (what: string) =>
      this.#find("R5", revision, id, `its new run ${what} although ${awaited} has not ended`);
    if (starts) find("starts");
    for (const permit of next?.kept ?? []) {
      if (!before?.kept?.includes(permit)) find(`takes ${permit}`);
    }
  }
}
