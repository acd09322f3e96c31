/** Checks in the store's history that each failure gets one hook, and that no run overlaps one. */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";

/** H1 and H2, besides the invariants of every history. */
export class HookCheck {
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  /** For each hook, the id of its task. */
  readonly hooks: Map<string, string> = new Map();
  takes = 0;
  ends = 0;
  #revision = 0;

  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    this.findings.push({ invariant, revision: this.#revision, subject, what });
  }

  /** The tasks that have not ended. */
  open(): string[] {
    const tasks = [...this.history.tasks].filter(([, { spec }]) => spec);
    return tasks.filter(([, { state }]) => !state || !isFinal(state.state)).map(([id]) => id);
  }

  step(batch: WatchBatch): void {
    this.#revision = batch.revision;
    const { tasks } = this.history;
    const written = (part: string) =>
      batch.events.flatMap((event) => {
        const key = parseTaskKey(event.key);
        if (event.type !== "put" || key?.part !== part) return [];
        return [{ id: key.id, record: fieldsIn(event.entry.value) as unknown }];
      });
    const moves = written("state").map(({ id, record }) => {
      return { id, from: tasks.get(id)?.state?.state, to: (record as StateRecord).state };
    });
    const created = written("spec").flatMap(({ id, record }) => {
      const { hookOf } = record as SpecRecord;
      return hookOf && !this.hooks.has(id) ? [{ id, of: hookOf.id }] : [];
    });
    this.history.step(batch);
    for (const { id, of } of created) this.hooks.set(id, of);
    const failed = moves.filter(({ id, from, to }) => {
      return from !== to && (to === "failed" || to === "expired") && !this.hooks.has(id);
    });
    const [due, made] = [failed.map(({ id }) => id).sort(), created.map(({ of }) => of).sort()];
    if (due.join() !== made.join()) {
      this.fail("H1", due[0] ?? made[0] ?? "", `[${due}] failed, and [${made}] got a hook`);
    }
    for (const { id, from, to } of moves) {
      if (from !== to && isFinal(to)) this.ends += 1;
      if (from !== to && to === "running") this.#checkTake(id);
    }
  }

  #checkTake(id: string): void {
    this.takes += 1;
    const { tasks } = this.history;
    const state = tasks.get(this.hooks.get(id) ?? "")?.state?.state;
    if (state && state !== "failed" && state !== "expired") {
      this.fail("H2", id, `the hook is taken although its task is ${state}`);
    }
    const hook = this.open().find((each) => this.hooks.get(each) === id);
    if (hook) this.fail("H2", id, `it is taken although its hook ${hook} has not ended`);
  }
}
