import type { Finding } from "../../sim/oracle/finding.ts";
import type { TaskStep } from "../../sim/oracle/task-step.ts";
import type { Ledger, Sighting } from "../../sim/world/ledger.ts";
import type { Revision, WatchBatch } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";

/**
 * Checks that watches see every change of a state in order and once, and that waits resolve to a
 * real end.
 */
export class WatchCheck {
  readonly findings: Finding[] = [];
  readonly #ledger: Ledger;
  readonly #changes: {
    readonly revision: Revision;
    readonly id: string;
    readonly state: string;
  }[] = [];
  readonly #removed = new Set<string>();
  /** All ends that each task has had. */
  readonly #ends = new Map<string, Set<string>>();

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  /** Records the changes of one revision. */
  step({ events }: WatchBatch, steps: readonly TaskStep[]): void {
    const created = new Set<string>();
    for (const event of events) {
      const parsed = parseTaskKey(event.key);
      if (parsed?.part !== "spec") continue;
      if (event.type === "delete") this.#removed.add(parsed.id);
      else if (event.entry.version === 1) created.add(parsed.id);
    }
    for (const { revision, id, next } of steps) {
      if (!next) continue;
      // A task that is taken with its creation is reported as a new task.
      if (!created.has(id)) this.#changes.push({ revision, id, state: next.state });
      const ends = this.#ends.get(id) ?? new Set();
      this.#ends.set(id, ends.add(next.state));
    }
  }

  /** Compares what watches and waits have seen with the history. */
  finish(): void {
    for (const sighting of this.#ledger.sightings) this.#check(sighting);
    for (const { id, outcome, process, exists } of this.#ledger.waits) {
      if (outcome === "TASK_NOT_FOUND" && exists && !this.#removed.has(id)) {
        this.#find(0, id, `${process} was told that the task does not exist, but it did`);
      }
      if (outcome === undefined || !/^[a-z]+$/.test(outcome)) continue;
      if (this.#ends.get(id)?.has(outcome)) continue;
      this.#find(0, id, `${process} was told that it is ${outcome}, which it never was`);
    }
  }

  #check({ from, seen, process }: Sighting): void {
    const to = seen.at(-1)?.revision ?? from;
    const real = this.#changes.filter(({ revision }) => revision > from && revision <= to);
    const states = seen.filter(({ kind }) => kind === "state");
    for (const [index, change] of states.entries()) {
      const expected = real[index];
      if (expected && sameChange(expected, change)) continue;
      const missed = expected ? `${expected.revision} ${expected.id} ${expected.state}` : "nothing";
      const { revision, id, state } = change;
      this.#find(revision, id, `${process} saw it ${state}, but the next change was ${missed}`);
      return;
    }
  }

  #find(revision: number, subject: string, what: string): void {
    this.findings.push({ invariant: "I13", revision, subject, what });
  }
}

/** After a compaction, a watch may show the current state of a task instead. */
function sameChange(
  real: { readonly revision: Revision; readonly id: string; readonly state: string },
  seen: Sighting["seen"][number],
): boolean {
  if (real.revision !== seen.revision || real.id !== seen.id) return false;
  return real.state === seen.state || seen.compacted;
}
