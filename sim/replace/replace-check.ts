/** Checks the rules U1 to U6 in the store's history; `sim/README.md` describes them. */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import type { Finding, Invariant } from "../oracle/finding.ts";
import type { HistoryCheck } from "../oracle/history-check.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Post } from "./tasks.ts";

/** A task with `replace`, from its creation or retry until it and its children have ended. */
interface Holder {
  /** The revision at which a task that had itself been replaced was refused for it. */
  namedAt?: number;
  readonly spec: SpecRecord;
  /** The holders for which it must wait, and by whose ends it may be refused. */
  earlier: readonly Holder[];
  /** The holder whose doubt it must inherit, although that has refused a task already. */
  inherits?: Holder | undefined;
  /** The ends of its `atMostOnce` children that may have done their work. */
  readonly sends: Map<string, { readonly state: StateRecord; readonly isAfterEnd: boolean }>;
  end?: StateRecord;
  hasStarted?: boolean;
  hasStopped?: boolean;
  isReplaced?: boolean;
  /** It has been changed after its end, so the records of its children prove nothing. */
  isChanged?: boolean;
  /** A task that had to wait for it has been refused. */
  isReported?: boolean;
  /** The first refusal that names it: its revision, and when that task would have been due. */
  refusal?: { readonly revision: number; readonly dueAt: number };
  /** The holder that its own refusal names. */
  refusedFor?: Holder;
  readonly revision: number;
}

/** Checks tasks with `unique.replace`. */
export class ReplaceCheck {
  readonly findings: Finding[] = [];
  /** How often each case has occurred. */
  readonly played: Map<string, number> = new Map();
  readonly #history: HistoryCheck;
  readonly #holders: Holder[] = [];
  /** The ids of the children whose steps were undone. */
  readonly #undone = new Set<string>();
  #revision = 0;

  constructor(history: HistoryCheck) {
    this.#history = history;
  }

  /** Checks one revision, which `HistoryCheck` has replayed already. `now` is its wall time. */
  step({ revision, events }: WatchBatch, steps: readonly TaskStep[], now: number): void {
    this.#revision = revision;
    for (const event of events) {
      if (event.type !== "put") continue;
      const [, parent, step] = /^mail\/(.+)#\/~race\/(.+)!undo$/.exec(event.key) ?? [];
      if (step && fieldsIn(event.entry.value).result === "undone") {
        this.#undone.add(`${parent}/${step}`);
      }
      const key = parseTaskKey(event.key);
      const isNew = key?.part === "spec" && event.entry.version === 1;
      const spec = isNew ? this.#history.tasks.get(key.id)?.spec : undefined;
      if (spec?.replace) this.#created(spec, steps, now);
    }
    for (const step of steps) this.#moved(step);
    for (const holder of this.#holders) {
      if (holder.end && !holder.hasStopped) holder.hasStopped = !this.#hasOpenChild(holder);
    }
  }

  /** A handler starts. */
  started(id: string): void {
    const holder = this.#holderOf(id);
    if (!holder || holder.end || holder.hasStarted) return;
    holder.hasStarted = true;
    const open = holder.earlier.find(({ hasStopped }) => !hasStopped);
    if (open) this.#find("U1", id, `it began before ${open.spec.id} had stopped`);
    const out = holder.inherits ?? holder.earlier.find((each) => this.#mustRefuse(each, holder));
    if (!out) return;
    if (holder.spec.replace?.always) this.#count("always after a doubt");
    else this.#find("U2", id, `it began, but ${out.spec.id} may be out`);
  }

  #created(spec: SpecRecord, steps: readonly TaskStep[], now: number): void {
    const ofKey = this.#holders.filter((each) => each.spec.replace?.key === spec.replace?.key);
    const replaced = ofKey.findLast((each) => each.spec.id === spec.replace?.of);
    const earlier = new Set([...ofKey.filter(({ end }) => !end), ...(replaced?.earlier ?? [])]);
    const last = ofKey.at(-1);
    const doubt = replaced ? replaced.inherits : last?.isChanged ? undefined : last?.refusedFor;
    const inherits = now < (doubt?.refusal?.dueAt ?? 0) ? doubt : undefined;
    const revision = this.#revision;
    this.#holders.push({ spec, earlier: [...earlier], inherits, sends: new Map(), revision });
    if (inherits) this.#count("inherited doubt");
    if (!replaced) return;
    replaced.isReplaced = true;
    this.#count("replaced");
    const { id } = replaced.spec;
    const moved = steps.find((step) => step.id === id);
    const before = moved ? moved.before : this.#history.tasks.get(id)?.state;
    if ((spec.input as Post).by === id && before?.state === "running") {
      this.#find("U6", id, "its handler has replaced it");
    }
  }

  #moved({ id, before, next, task: { spec } }: TaskStep): void {
    const holder = this.#holderOf(id.split("/")[0] as string);
    if (!holder || !next || !spec || spec.hookOf) return;
    const hadEnded = before !== undefined && isFinal(before.state);
    if (hadEnded && holder.end) holder.isChanged = true;
    if (spec.parent) {
      const isOut = next.state === "succeeded" || next.error?.code === "OUTCOME_UNKNOWN";
      if (spec.atMostOnce && isFinal(next.state) && (isOut || next.cancel?.forced || next.by)) {
        holder.sends.set(id, { state: next, isAfterEnd: holder.end !== undefined });
      }
    } else if (!isFinal(next.state)) {
      // After a retry or a restart, it runs whatever earlier holders did.
      if (!hadEnded || !spec.replace) return;
      this.#holders.push({ spec, earlier: [], sends: new Map(), revision: this.#revision });
    } else if (!holder.end) {
      holder.end = next;
      if (next.error?.code === "REPLACED_TOO_LATE") this.#refused(holder, next.error.message);
    }
  }

  #refused(holder: Holder, message: string): void {
    const { id, replace, createdAt, dueAt = 0 } = holder.spec;
    this.#count("refused");
    if (replace?.always) this.#find("U5", id, 'it was refused although it has replace: "always"');
    const name = /replaces task (\S+),/.exec(message)?.[1];
    const named = this.#holders.findLast((each) => each.spec.id === name && this.#mayRefuse(each));
    if (!named) {
      this.#find("U3", id, `it was refused, although ${name} cannot have done the work`);
      return;
    }
    const { refusal } = named;
    if (refusal && refusal.revision < holder.revision && createdAt >= refusal.dueAt) {
      this.#find("U4", id, `it was refused for ${name} after the first refused task was due`);
    }
    if (!this.#isOutItself(named)) this.#count("refused for a child");
    // The call that has replaced it came before the refusal, and so has taken the doubt along.
    if (holder.isReplaced) {
      named.namedAt ??= this.#revision;
      return;
    }
    named.refusal ??= { revision: this.#revision, dueAt };
    holder.refusedFor = named;
    for (const each of holder.earlier) each.isReported = true;
  }

  #isOutItself({ end }: Holder): boolean {
    const hasFailedToUndo = end?.error?.code === "UNDO_FAILED";
    return end?.state === "succeeded" || hasFailedToUndo || Boolean(end?.cancel?.forced);
  }

  /** The ends of the sends that have not been undone, and did not come before the cancel. */
  #lateSends({ sends, end }: Holder): StateRecord[] {
    const cancelledAt = end?.cancel?.at ?? end?.at ?? Infinity;
    return [...sends]
      .filter(([id]) => !this.#undone.has(id))
      .filter(([, { state, isAfterEnd }]) => isAfterEnd || state.at >= cancelledAt)
      .map(([, { state }]) => state);
  }

  #mayRefuse(holder: Holder): boolean {
    return this.#isOutItself(holder) || this.#lateSends(holder).length > 0;
  }

  #mustRefuse(holder: Holder, successor: Holder): boolean {
    if (holder.isReported || holder.refusal) return false;
    if (holder.namedAt !== undefined && holder.namedAt < successor.revision) return false;
    if (holder.isReplaced && this.#isOutItself(holder)) return true;
    return !holder.isChanged && this.#lateSends(holder).some(({ state }) => state === "succeeded");
  }

  #hasOpenChild({ spec: root }: Holder): boolean {
    for (const [id, { spec, state }] of this.#history.tasks) {
      if (!spec?.parent || !id.startsWith(`${root.id}/`)) continue;
      if (!state || !isFinal(state.state)) return true;
    }
    return false;
  }

  #holderOf(id: string): Holder | undefined {
    return this.#holders.findLast(({ spec }) => spec.id === id);
  }

  #count(what: string): void {
    this.played.set(what, (this.played.get(what) ?? 0) + 1);
  }

  #find(invariant: Invariant, subject: string, what: string): void {
    this.findings.push({ invariant, revision: this.#revision, subject, what });
  }
}
