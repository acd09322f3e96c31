/** Checks that a replay pauses where it must, and nowhere else. `call.ts` says how it knows. */

import { fieldsIn } from "../../src/base/values/json.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { RetryDivergence } from "../../src/task/define/control.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import { beginsUndo, type TaskStep, undoes } from "../oracle/task-step.ts";
import { Call, type Point, type Request } from "./call.ts";
import type { Version, Versioned } from "./changes.ts";
import { Order } from "./order.ts";

/** The key of a step, of its undo, or of a `ctx.since`. */
const RECORD = /^(?:step|mail)\/([^/#]+)#(?:\/~race\/)?(?:!since\.)?([\w-]+)(!undo)?$/;

/** D1 to D7, besides the invariants of every history. */
export class DeployCheck {
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  readonly played: Map<string, number> = new Map();
  /** From the last deploy on, a throw that leaves out no recorded work is a `FinalError`. */
  areThrowsFixed = false;
  takes = 0;
  ends = 0;
  readonly #orders = new Map<string, Order>();
  readonly #network: Network;

  constructor(network: Network) {
    this.#network = network;
  }

  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    this.findings.push({ invariant, revision: this.#network.storage.revision, subject, what });
  }

  /** The tasks that have not ended. */
  open(): string[] {
    const tasks = [...this.history.tasks].filter(([, { spec }]) => spec);
    return tasks.filter(([, { state }]) => !state || !isFinal(state.state)).map(([id]) => id);
  }

  /**
   * Whether a workflow has run work of both versions, so that neither fits. It may, while a branch
   * waits in an added sleep, or if one edit removes a step with an undo and another adds one behind
   * all recorded work. So does one for which an operator has accepted other code.
   */
  needsBothVersions(id: string): boolean {
    const order = this.#orders.get(id);
    if (order?.accepted.exist && order.pausedBy !== undefined) return true;
    if (order?.lackingWork.size === 2 && order.hasWorkedBesideSleep) return true;
    if (order?.lackingUndo.size === 2 && order.hasWorkedBehindUndo) {
      this.#count("undos of both versions");
      return true;
    }
    return false;
  }

  /** Whether every task has ended, or was paused by this version. */
  isSettledUnder(version: Version): boolean {
    return this.open().every((id) => this.#orders.get(id)?.pausedBy === version);
  }

  /** A handler begins. It is judged only while its attempt owns the task. */
  called({ id, fence }: TaskContext, type: Versioned, version: Version): Call {
    const order = this.#order(id);
    const call = new Call(id, type, version, order.records);
    const owns = order.takenAt !== undefined && fence >= order.takenAt;
    if (owns && !this.#network.restores?.isLosing) order.call = call;
    this.#note(id, `is called in version ${version}`);
    return call;
  }

  /** A function begins, or work gets its first record. */
  starts(call: Call, name: string): void {
    const order = this.#order(call.id);
    if (order.call !== call) return;
    if (order.succeeded.has(name)) this.fail("D4", call.id, `${name} runs after its success`);
    if (call.history.has(name)) return;
    order.hasWorkedBesideSleep ||= call.isSleeping() && call.unrequested().length > 0;
    const { point } = call.requests.get(name) as Request;
    order.hasWorkedBehindUndo ||=
      call.type.changes > 1 && this.#lacksOtherUndo(call) && call.isBeyondUnrequested(point);
    this.#goesOn(call, point, `starts ${name}`, name);
  }

  /** A user is about to cancel a workflow. */
  cancels(id: string): void {
    this.#order(id).isCancelled = true;
    this.#note(id, "is to be cancelled");
  }

  /** An operator is about to accept a divergence. */
  accepts(id: string, divergence: RetryDivergence): void {
    const { accepted, records } = this.#order(id);
    accepted.add(divergence, records.keys());
    this.#count("acceptance");
    this.#note(id, `is to accept ${divergence.requested ?? "a return"} for ${divergence.recorded}`);
  }

  /** An undo runs. */
  undoes({ id }: Call, name: string): void {
    this.#note(id, `undoes ${name}`);
    this.#order(id).undone.add(name);
  }

  /** A worker warns that a step is no longer requested. */
  warns(id: string, name: string): void {
    const order = this.#order(id);
    order.isWarned = true;
    this.#count("warning");
    if (order.call?.end && order.call.requests.has(name))
      this.fail("D6", id, `it has requested ${name}, but gets a warning about it`);
  }

  step(batch: WatchBatch): void {
    for (const event of batch.events) {
      const [, id, name, undo] = RECORD.exec(event.key) ?? [];
      if (event.type === "put" && id && name)
        this.#recorded(id, name, undo !== undefined, fieldsIn(event.entry.value));
    }
    for (const step of this.history.step(batch)) this.#moved(step);
  }

  #recorded(id: string, name: string, isUndo: boolean, fields: Record<string, unknown>): void {
    const { call, records, succeeded, undoable } = this.#order(id);
    const request = call?.requests.get(name);
    const before = records.get(name);
    this.#note(id, `records ${isUndo ? "the undo of " : ""}${name}${fields.done ? ", ended" : ""}`);
    if (call && request && (!before || (before.isOnlyBegun && !isUndo))) {
      if ("effect" in request.statement) this.starts(call, name);
      this.#checkEffect(call, request);
      records.set(name, {
        ...request,
        version: call.version,
        beside: new Set(call.requests.keys()),
        isOnlyBegun: isUndo,
        isTrue: fields.result === true,
      });
    }
    if (before?.statement.is === "since")
      records.set(name, { ...before, isTrue: fields.result === true });
    if (before?.statement.is === "sleep" && call)
      records.set(name, {
        ...before,
        beside: new Set([...before.beside, ...call.requests.keys()]),
      });
    const now = records.get(name);
    if (now?.statement.is === "sleep" && fields.done)
      records.set(name, { ...now, endedBy: fields.result === undefined ? "time" : "signal" });
    if (isUndo) undoable.add(name);
    else if (fields.done && !fields.error) succeeded.add(name);
  }

  /** This needs no points. With more edits, a renamed step may also move behind the history. */
  #checkEffect({ id, type, history }: Call, { statement }: Request): void {
    if (type.changes > 1 || !("effect" in statement)) return;
    if (this.#order(id).accepted.names(statement.name)) return;
    for (const [name, { statement: other }] of history) {
      if (name !== statement.name && "effect" in other && other.effect === statement.effect)
        this.fail("D4", id, `${statement.name} repeats ${name}`);
    }
  }

  #moved({ id, revision, before, next }: TaskStep): void {
    if (!next || (next.state === "running" && before?.state === "running")) return;
    if (next.state === "running") this.takes += 1;
    if (isFinal(next.state)) this.ends += 1;
    const [root = id, child] = id.split("/");
    const order = this.#order(root);
    if (child !== undefined) {
      if (next.state === "succeeded" && order.undoable.has(child)) order.succeeded.add(child);
      return;
    }
    const { call } = order;
    order.call = undefined;
    order.takenAt = next.state === "running" ? revision : undefined;
    if (next.state === "running") return;
    this.#note(id, `is ${next.state}${undoes(next) ? ", undoing" : ""} ${next.error?.code ?? ""}`);
    const isPaused = next.state === "scheduled" && next.waitsFor === "a fix of its code";
    order.pausedBy = isPaused ? call?.version : undefined;
    if (!call) return;
    if (next.asleep && !undoes(before)) this.#sleeps(call);
    if (isPaused) this.#paused(call, next.error?.code === "REPLAY_DIVERGED", undoes(before));
    else if (undoes(before) && isFinal(next.state)) this.#undone(call);
    else if (isFinal(next.state) || beginsUndo(before, next)) this.#ended(call);
  }

  #sleeps(call: Call): void {
    for (const { statement, point } of call.unrecorded().filter((each) => !isWork(each)))
      this.#goesOn(call, point, `waits in ${statement.name}`, statement.name);
  }

  /** The workflow has started new work at this point, or has ended there. */
  #goesOn(call: Call, point: Point, what: string, step?: string): void {
    const { accepted } = this.#order(call.id);
    const [skipped] = accepted.exist
      ? accepted.uncovered(call, point, step)
      : call.skippedAt(point);
    if (skipped === undefined) return;
    const text = `version ${call.version} ${what}, but has not requested ${skipped}`;
    const followsGuard = call.unaskedMarkers().some((marker) => isSame(marker.point, point));
    if (accepted.exist) this.fail("D7", call.id, text);
    else if (followsGuard) this.fail("D3", call.id, `${text}, which follows a ctx.since`);
    else this.fail("D2", call.id, text);
  }

  #ended(call: Call): void {
    const { id, end } = call;
    const { isCancelled, isWarned, accepted } = this.#order(id);
    // Nothing is decided after a cancel, and a rescuer's failure is not the handler's.
    if (isCancelled || !this.#isByWorker(id)) return;
    // Rule 13: a step's own failure never pauses a workflow.
    if (!end) return;
    const changed = call.changedKind();
    if (changed) this.fail("D2", id, `it ends although ${changed} has changed its kind`);
    this.#goesOn(call, end.point, `ends with a ${end.by}`);
    const points = [end, ...call.unrecorded().filter(isWork)].map(({ point }) => point);
    const [skipped] = points.flatMap((point) => call.skippedAt(point));
    if (skipped && end.by === "return" && !isWarned && !accepted.exist)
      this.fail("D6", id, `it has never requested ${skipped}, and gets no warning`);
  }

  #isByWorker(id: string): boolean {
    const { state, spec } = this.history.tasks.get(id) ?? {};
    return (spec?.ending?.reason ?? (state as { reason?: string }).reason) !== "worker-lost";
  }

  #undone(call: Call): void {
    const { id, end } = call;
    if (!this.#isByWorker(id)) return;
    const stop = call.unrecorded().find(({ statement }) => !call.history.has(statement.name));
    for (const name of this.#order(id).owedUndos()) {
      if (!call.requests.has(name) && this.#order(id).accepted.risksUndo(name)) continue;
      const text = `version ${call.version} loses the undo of ${name}`;
      const { statement } = call.requests.get(name) ?? {};
      if (statement) this.fail("D5", id, text);
      else if (stop && !end) this.fail("D5", id, `${text} at ${stop.statement.name}`);
      else if (end && call.skippedAt(end.point).includes(name))
        this.fail("D5", id, `${text} by a ${end.by}`);
    }
  }

  #paused(call: Call, hasDiverged: boolean, isUndoing: boolean): void {
    const reason = hasDiverged ? this.#reasonToDiverge(call, isUndoing) : "a throw";
    const isOwn = [...call.history.values()].every(({ version }) => version === call.version);
    const lacksWork = call.unrequested().some(({ version }) => version !== call.version);
    if (hasDiverged && lacksWork) this.#order(call.id).lackingWork.add(call.version);
    if (hasDiverged && isUndoing && this.#lacksOtherUndo(call))
      this.#order(call.id).lackingUndo.add(call.version);
    if (isOwn) this.fail("D1", call.id, `version ${call.version} pauses on its own history`);
    else if (reason) this.#count(`pause for ${reason}`);
    else this.fail("D1", call.id, `version ${call.version} pauses without a reason`);
  }

  /** Whether a call has not requested work of the other version whose undo is owed. */
  #lacksOtherUndo(call: Call): boolean {
    const owed = this.#order(call.id).owedUndos();
    return call
      .unrequested()
      .some(({ statement, version }) => version !== call.version && owed.includes(statement.name));
  }

  #reasonToDiverge(call: Call, isUndoing: boolean): string | undefined {
    const { id, end } = call;
    const { undoable, succeeded, accepted } = this.#order(id);
    if (call.changedKind()) return "a changed kind";
    const lacksUndo = [...undoable].some((name) => succeeded.has(name) && !call.requests.has(name));
    if (isUndoing && lacksUndo && call.unrecorded().length > 0) return "an undo";
    if (call.repeatsEffect()) return "new work";
    const waits = call.unrequestedWaits();
    if (accepted.exist && call.unrequested().length + waits.length > 0) return "a further change";
    const moves = [...call.unrecorded(), ...(end ? [end] : [])];
    if (moves.every(({ point }) => call.isBeyondUnrequested(point, waits))) return undefined;
    return end ? "a return" : "new work";
  }

  #order(id: string): Order {
    const order = this.#orders.get(id) ?? new Order();
    this.#orders.set(id, order);
    return order;
  }

  #count(what: string): void {
    this.played.set(what, (this.played.get(what) ?? 0) + 1);
  }

  #note(id: string, what: string): void {
    this.#network.scheduler.note(`${storyOf(id)} ${what}`);
  }
}

/** What marks the lines of the trace that tell a workflow's calls, records and states. */
export function storyOf(id: string): string {
  return `workflow ${id}:`;
}

function isWork({ statement }: Request): boolean {
  return "effect" in statement;
}

function isSame(one: Point, other: Point): boolean {
  return one.size === other.size && [...one].every((name) => other.has(name));
}
