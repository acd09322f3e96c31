/** The store as of the current revision, for the operator and the checks. */
import { currentState, isUndoing, waitOf } from "../../src/task/records/current.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";

/** Marks the lines of the trace that tell the calls, the handlers and the states. */
export const STORY = "story:";

/** What the operator and the checks share. */
export class Scene {
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  readonly played: Map<string, number> = new Map();
  readonly network: Network;

  constructor(network: Network) {
    this.network = network;
  }

  get now(): number {
    return this.network.scheduler.now;
  }

  /** Whether a fault from `since` on excuses a late reaction. Counts the excuse. */
  isExcused(invariant: Finding["invariant"], since: number): boolean {
    const isDisturbed = this.network.recorder.wasDisturbed(since);
    if (isDisturbed) this.count(`${invariant} excused by a fault`);
    return isDisturbed;
  }

  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    this.findings.push({ invariant, revision: this.network.storage.revision, subject, what });
  }

  count(what: string): void {
    this.played.set(what, (this.played.get(what) ?? 0) + 1);
  }

  /** Adds a line about a task to the trace. */
  tell(id: string, what: string): void {
    const { scheduler, storage } = this.network;
    const owner = this.ownerOf(id);
    const who = owner === id ? id : `${owner}, hook ${id}`;
    scheduler.note(`${STORY} ${who} ${what} (revision ${storage.revision})`);
  }

  ids(): string[] {
    return [...this.history.tasks].filter(([, { spec }]) => spec).map(([id]) => id);
  }

  stateOf(id: string): StateRecord | undefined {
    const { spec, state } = this.history.tasks.get(id) ?? {};
    return spec && currentState(spec, state);
  }

  /** For a hook, the task that has failed; otherwise the task itself. */
  ownerOf(id: string): string {
    return this.history.tasks.get(id)?.spec?.hookOf?.id ?? id;
  }

  isOpen(id: string): boolean {
    const state = this.stateOf(id);
    return state !== undefined && !isFinal(state.state);
  }

  /** Such a task has a hook that a no-undo marker above it must stop. */
  isFailedChild(id: string): boolean {
    const { spec, state } = this.history.tasks.get(id) ?? {};
    return spec?.parent !== undefined && state?.state === "failed";
  }

  open(): string[] {
    return this.ids().filter((id) => this.isOpen(id));
  }

  /** The open tasks below a task, with their open hooks. */
  openBelow(top: string): string[] {
    return this.open().filter((id) => this.ownerOf(id).startsWith(`${top}/`));
  }

  /** The state of a task as an operator would name it. */
  situationOf(id: string): string {
    const state = this.stateOf(id);
    if (!state) return "missing";
    if (isFinal(state.state)) return this.openBelow(id).length > 0 ? "ended above others" : "ended";
    if (state.pausedAt !== undefined) return "paused";
    if (isUndoing(state)) return "being undone";
    if (this.network.storage.get(`task/${id}#cancel`)) return "being cancelled";
    if (waitOf(state) === "tasks") return "deferred";
    return waitOf(state) === "steps" ? "asleep" : state.state;
  }
}
