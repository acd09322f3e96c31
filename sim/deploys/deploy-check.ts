/** Checks that a replay pauses where it must, and nowhere else. `call.ts` says how it knows. */

import { fieldsIn } from "../../src/base/values/json.ts";
import type { Entry, WatchBatch } from "../../src/store/store.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { RetryDivergence } from "../../src/task/define/control.ts";
import type { TaskFailure } from "../../src/task/failure.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import { beginsUndo, type TaskStep, undoes } from "../oracle/task-step.ts";
import {
  Call,
  type Code,
  isWithin,
  isWork,
  type Point,
  type Recorded,
  type Request,
} from "./call.ts";
import type { Version } from "./changes.ts";
import { waitsOfOtherText } from "./open-waits.ts";
import { Order } from "./order.ts";
import type { Outside } from "./outside.ts";
import {
  EARLY_RETURN,
  MOVED_STEP,
  reasonToDiverge,
  reasonToStop,
  SLOW_QUERY,
} from "./pause-reasons.ts";

/** The key of a step, of its undo, or of a `ctx.since`. */
const RECORD = /^(?:step|mail)\/([^/#]+)#(?:\/~race\/)?(?:!since\.)?([\w-]+)(!undo)?$/;

/** D1 to D11, besides the invariants of every history. */
export class DeployCheck {
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  readonly played: Map<string, number> = new Map();
  readonly outside: Outside;
  /** From the last deploy on, a throw that leaves out no recorded work is a `FinalError`. */
  areThrowsFixed = false;
  takes = 0;
  ends = 0;
  readonly #orders = new Map<string, Order>();
  readonly #network: Network;

  constructor(network: Network, outside: Outside) {
    this.outside = outside;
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
   * all recorded work. So does one for which an operator has accepted other code. No version helps
   * either once a query or the clock has paused it.
   */
  needsBothVersions(id: string): boolean {
    const order = this.#orders.get(id);
    if (order?.needsOperator && order.pausedBy !== undefined) return true;
    if (order?.accepted.exist && order.pausedBy !== undefined) return true;
    if (order?.hasMovedStep && order.lackingWork.size > 0) return true;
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
  called({ id, fence }: TaskContext, code: Code): Call {
    const order = this.#order(id);
    const call = new Call(id, code, this.#now, order.records);
    const owns = order.takenAt !== undefined && fence >= order.takenAt;
    if (owns && !this.#network.restores?.isLosing) {
      order.call = call;
      order.waits.called(call);
    }
    this.#note(id, `is called in version ${code.version}`);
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

  /** A divergence has been accepted for the second time. */
  acceptedAgain(id: string, divergence: RetryDivergence, what: string): void {
    if (!this.#order(id).accepted.hasLapsed(divergence))
      this.fail("D7", id, `${what} is accepted twice`);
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
        this.#recorded(id, name, undo !== undefined, event.entry.value, batch.revision);
    }
    for (const step of this.history.step(batch)) this.#moved(step);
  }

  #recorded(
    id: string,
    name: string,
    isUndo: boolean,
    value: Entry["value"],
    revision: number,
  ): void {
    const fields = fieldsIn(value);
    const { call, records, succeeded, undoable, passed } = this.#order(id);
    const request = call?.requests.get(name);
    const before = records.get(name);
    this.#note(id, `records ${isUndo ? "the undo of " : ""}${name}${fields.done ? ", ended" : ""}`);
    if (call && request && (!before || (before.isOnlyBegun && !isUndo))) {
      if ("effect" in request.statement) this.starts(call, name);
      this.#checkEffect(call, request);
      records.set(name, {
        ...request,
        version: call.version,
        text: call.text,
        until: typeof fields.until === "number" ? fields.until : undefined,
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
    else if (fields.done && !fields.error) {
      succeeded.add(name);
      if (now && isWork(now)) passed.succeeded(name, revision);
    }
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
      order.passed.childMoved(child, next.state, revision);
      return;
    }
    const { call, takenAt = revision } = order;
    order.call = undefined;
    order.takenAt = next.state === "running" ? revision : undefined;
    if (next.state === "running") return;
    this.#note(id, `is ${next.state}${undoes(next) ? ", undoing" : ""} ${next.error?.code ?? ""}`);
    const isPaused = next.state === "scheduled" && next.waitsFor === "a fix of its code";
    order.pausedBy = isPaused ? call?.version : undefined;
    if (!call) return;
    const sleeps = next.asleep !== undefined && !undoes(before);
    order.passed.replayed(call, takenAt, sleeps);
    if (sleeps) this.#sleeps(call, next.dueAt);
    if (isPaused) this.#paused(call, next.error, undoes(before));
    else if (undoes(before) && isFinal(next.state)) this.#undone(call);
    else if (isFinal(next.state) || beginsUndo(before, next)) this.#ended(call);
  }

  #sleeps(call: Call, dueAt = Number.POSITIVE_INFINITY): void {
    for (const { statement, point } of call.unrecorded().filter((each) => !isWork(each)))
      this.#goesOn(call, point, `waits in ${statement.name}`, statement.name);
    const { records, passed, accepted } = this.#order(call.id);
    accepted.slept(call);
    const fresh = [...call.requests.keys()].find((name) => passed.isFresh(name));
    const hasQuery = [...records.values()].some(
      (each) => each.isLate && each.statement.is !== "since",
    );
    if (!fresh || !hasQuery) return;
    if (dueAt <= this.#now) this.#count("replay before a sleep");
    else this.fail("D11", call.id, `it sleeps, but no replay has passed ${fresh}`);
  }

  /** The workflow has started new work or a new wait at this point, or has ended there. */
  #goesOn(call: Call, point: Point, what: string, step?: string): void {
    const { accepted, waits, passed } = this.#order(call.id);
    const request = step === undefined ? undefined : call.requests.get(step);
    const fail = (invariant: Finding["invariant"], name: string, why: string) =>
      this.fail(invariant, call.id, `version ${call.version} ${what} without ${name}, ${why}`);
    // After a query, only new work is sure to be checked against all records.
    const mayLeaveOut = call.lacksLateStep() && !(request && isWork(request));
    if (!mayLeaveOut) this.#checkSkips(call, point, what, step);
    if (accepted.exist) return;
    if (mayLeaveOut) {
      const skipped = call.skippedAt(point);
      const fresh = skipped.find((name) => passed.isFresh(name) || passed.isUnderWay(name));
      if (fresh) fail("D10", fresh, "which no replay has passed");
      else if (call.isCutShort && skipped.length > 0) this.#count("return after a query");
      return;
    }
    const held = waits.held(call, point);
    const [ofOther] = waitsOfOtherText(call, point);
    if (held) fail("D8", held.statement.name, "for which it was paused");
    else if (ofOther) fail("D9", ofOther.statement.name, "which other code has begun");
  }

  #checkSkips(call: Call, point: Point, what: string, step: string | undefined): void {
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
    const skips = points.flatMap((point) => call.skippedAt(point));
    const skipped = skips.find((name) => isWork(call.history.get(name) as Recorded));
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

  #paused(call: Call, error: TaskFailure | undefined, isUndoing: boolean): void {
    const order = this.#order(call.id);
    const hasDiverged = error?.code === "REPLAY_DIVERGED";
    const waits = order.waits.counting(call, this.outside.signalled.has(call.id));
    const reason = hasDiverged
      ? reasonToDiverge(order, call, { waits, isUndoing })
      : reasonToStop(call, error);
    if (reason === MOVED_STEP) order.hasMovedStep = true;
    const isForGuard = error?.message.includes("has taken the path of ctx.since");
    order.waits.paused(call, hasDiverged && !isForGuard && !isUndoing ? waits : []);
    if (reason === SLOW_QUERY) order.pausedBy = undefined;
    const byClock = waits.some(({ statement }) => statement.is === "sleep" && statement.isGuarded);
    order.needsOperator ||= reason === EARLY_RETURN || (reason !== undefined && byClock);
    const isByOutside = reason === SLOW_QUERY || reason === EARLY_RETURN || byClock;
    const isOwn = !isByOutside && call.hasOwnHistory();
    const lacksWork = call.unrequested().some(({ version }) => version !== call.version);
    if (hasDiverged && lacksWork) order.lackingWork.add(call.version);
    if (hasDiverged && isUndoing && this.#lacksOtherUndo(call)) order.lackingUndo.add(call.version);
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

  /** No clock is wrong in these worlds. */
  get #now(): number {
    return EPOCH_MS + this.#network.scheduler.now;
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

function isSame(one: Point, other: Point): boolean {
  return one.size === other.size && isWithin(one, other);
}
