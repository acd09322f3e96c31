/** Checks in the store's history that each failure gets one hook, and how runs wait for others. */

import { fieldsIn } from "../../src/base/values/json.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { isUndoing } from "../../src/task/records/current.ts";
import type { CancelDetails, SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { isForgotten, stepOfTask } from "../../src/task/steps/forgotten-steps.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import { CancelCheck } from "./cancel-check.ts";
import { ReplacedWaitCheck } from "./replaced-wait-check.ts";
import type { Above, HookScene, Move } from "./scene.ts";

/** H1 to H5, besides the invariants of every history. */
export class HookCheck implements HookScene {
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  /** For each hook, the id of its task. */
  readonly hooks: Map<string, string> = new Map();
  takes = 0;
  ends = 0;
  #revision = 0;
  readonly #cancels = new CancelCheck(this);
  readonly #replaced = new ReplacedWaitCheck(this);
  /** The hooks that may have retried or resolved their own tasks, and so are not awaited. */
  readonly #callers = new Set<string>();
  /** The hooks that a person has retried. */
  readonly #retried = new Set<string>();
  /** The hooks whose task was removed, and whose id a new task has got, as from a late request. */
  readonly #ofFormerTasks = new Set<string>();

  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    this.findings.push({ invariant, revision: this.#revision, subject, what });
  }

  /** The tasks that have not ended. */
  open(): string[] {
    const tasks = [...this.history.tasks].filter(([, { spec }]) => spec);
    return tasks.filter(([, { state }]) => !state || !isFinal(state.state)).map(([id]) => id);
  }

  isOpen(id: string): boolean {
    const { spec, state } = this.history.tasks.get(id) ?? {};
    return spec !== undefined && (!state || !isFinal(state.state));
  }

  isActive(id: string): boolean {
    return this.open().some((each) => each === id || each.startsWith(`${id}/`));
  }

  isActiveBelow(id: string): boolean {
    return this.open().some((each) => each.startsWith(`${id}/`));
  }

  above(id: string): Above[] {
    const { tasks } = this.history;
    const parent = tasks.get(id)?.spec?.parent?.id;
    const spec = tasks.get(parent ?? "")?.spec;
    if (!spec) return [];
    const key = stepOfTask(id.slice(spec.id.length + 1), new Set());
    return [{ id: spec.id, isForgotten: isForgotten(spec, key) }, ...this.above(spec.id)];
  }

  /** Surrounds a call by which a hook retries or resolves its own task. */
  async ownCall(hook: string, call: () => Promise<{ readonly revision: number }>): Promise<void> {
    this.#callers.add(hook);
    this.#cancels.called(hook, (await call()).revision);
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
    const specs = new Map(written("spec").map(({ id, record }) => [id, record as SpecRecord]));
    const moves = written("state").map(({ id, record }): Move => {
      const { spec: before, state: last } = tasks.get(id) ?? {};
      const state = record as StateRecord;
      const spec = specs.get(id) ?? before;
      return { id, from: last?.state, to: state.state, state, before, spec };
    });
    const added = [...specs.values()].filter(({ id }) => !tasks.get(id)?.spec);
    const created = added.flatMap(({ id, hookOf }) => (hookOf ? [{ id, of: hookOf.id }] : []));
    this.history.step(batch);
    for (const [hook, of] of this.hooks) {
      if (added.some(({ id }) => id === of)) this.#ofFormerTasks.add(hook);
    }
    for (const { id, of } of created) {
      this.hooks.set(id, of);
      this.#cancels.created(id, of);
    }
    for (const { id, replace } of added) if (replace?.of) this.#replaced.created(id, replace.of);
    for (const move of moves) {
      if (move.from && isFinal(move.from) && this.hooks.has(move.id)) this.#retried.add(move.id);
      this.#cancels.moved(move);
      this.#replaced.moved(move);
    }
    const requests = written("cancel").map(({ id, record }) => ({ id, cancel: record }));
    for (const { id, cancel } of [
      ...requests,
      ...moves.map(({ id, state }) => ({ id, ...state })),
    ]) {
      const { reason = "" } = (cancel ?? {}) as CancelDetails;
      if (reason.endsWith("retried or resolved")) this.#cancels.cancelled(id, batch.revision);
    }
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
    const isBound = (hook: string) => !this.#callers.has(hook) && !this.#ofFormerTasks.has(hook);
    if (state && state !== "failed" && state !== "expired" && isBound(id)) {
      this.fail("H2", id, `the hook is taken although its task is ${state}`);
    }
    for (const [hook, task] of this.hooks) {
      if (!this.isOpen(hook) || !isBound(hook)) continue;
      if (task === id) this.fail("H2", id, `it is taken although its hook ${hook} has not ended`);
      else if (this.#awaits(id, hook, task)) {
        this.fail("H4", id, `it is taken although the hook of its forgotten step ${task} is open`);
      }
    }
  }

  /** An undo waits for no such hook, and a person may retry a failed one at any time. */
  #awaits(id: string, hook: string, task: string): boolean {
    const { tasks } = this.history;
    if (isUndoing(tasks.get(id)?.state) || this.#retried.has(hook)) return false;
    return this.above(task).some((above) => above.id === id && above.isForgotten);
  }
}
