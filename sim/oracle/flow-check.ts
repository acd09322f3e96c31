/**
 * Checks the invariants of tasks with steps; `sim/README.md` describes them.
 *
 * It does not look at how a task is woken, only at the outcome: whether a task sleeps although it
 * has something to do, who has started which step, what is remembered, and what handlers were told.
 */
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { currentKey, ownKey } from "../../src/task/steps/forgotten-steps.ts";
import {
  decodeStep,
  HISTORY_NOTES_KEY,
  type StepRecord,
} from "../../src/task/steps/step-record.ts";
import type { FlowInput, Row } from "../world/flows.ts";
import type { Ledger } from "../world/ledger.ts";
import type { Finding, Invariant } from "./finding.ts";
import type { HistoryCheck } from "./history-check.ts";
import { beginsUndo, isNoted, type TaskStep, undoes } from "./task-step.ts";

/** Checks how tasks with steps proceed. */
export class FlowCheck {
  readonly findings: Finding[] = [];
  readonly #history: HistoryCheck;
  readonly #ledger: Ledger;
  readonly #steps = new Map<string, StepRecord>();
  /** The fences of running attempts. */
  readonly #fences = new Map<string, number>();
  /** The round of each task at its last change. */
  readonly #rounds = new Map<string, number>();
  /** Unread signals by `id#name`. */
  readonly #mail = new Map<string, Set<string>>();
  /** When tasks were created, and when their unread signals were sent. */
  readonly #since = new Map<string, number>();
  /** Tasks that sleep between two steps. */
  readonly #asleep = new Set<string>();

  constructor(history: HistoryCheck, ledger: Ledger) {
    this.#history = history;
    this.#ledger = ledger;
  }

  /** Checks one revision, which `HistoryCheck` has replayed already. */
  step({ revision, events }: WatchBatch, steps: readonly TaskStep[]): void {
    for (const step of steps) {
      this.#checkWake(step);
      this.#checkTogether(step);
      if (step.next?.asleep) this.#asleep.add(step.id);
      else this.#asleep.delete(step.id);
    }
    const read = events.filter(({ type, key }) => type === "delete" && key.startsWith("mail/"));
    for (const event of events) {
      if (event.key.startsWith("step/")) this.#remember(event, read);
      else if (parseTaskKey(event.key)?.part === "spec") this.#begin(revision, event, steps);
    }
    for (const event of events) if (event.key.startsWith("mail/")) this.#deliver(event);
    for (const id of this.#asleep) this.#checkSleep(revision, id);
    for (const step of steps) this.#checkFailure(step);
    for (const step of steps) this.#checkJournal(step);
  }

  /** A workflow that succeeds has a record of each function whose result it has waited for. */
  #checkJournal({ revision, id, before, next, task: { spec } }: TaskStep): void {
    if (next?.state !== "succeeded" || before?.state !== "running" || spec?.name !== "flow") return;
    if (this.#ledger.lastRun(id, Object(next.result).fence)?.byHand) return;
    const prefix = `step/${id}#`;
    const done = [...this.#steps].filter(([key, { done }]) => done && key.startsWith(prefix));
    // A name is the stage, the winners of earlier races, and the position in the stage.
    const owners = this.#ledger.uses?.ownersIn(id);
    const names = done
      .map(([key]) => key.slice(prefix.length))
      .map((key) => (owners?.get(key)?.label ?? ownKey(key)).replace(/^(\d)[^.]*/, "$1"));
    for (const [index, { waits, parts }] of (spec.input as FlowInput).stages.entries()) {
      for (const [at, { kind }] of parts.entries()) {
        if (waits !== "all" || kind !== "function" || names.includes(`${index}.${at}`)) continue;
        this.#find("E4", revision, id, `it succeeds without a record of its step ${index}.${at}`);
      }
    }
  }

  /**
   * Only its own attempt may make a running task wait, or somebody who knows that attempt. A wake
   * that does so comes from somebody who saw the task asleep, and restores that state.
   */
  #checkWake({ revision, id, before, next, task }: TaskStep): void {
    const { round = 1 } = task.spec ?? {};
    const startsOver = round > (this.#rounds.get(id) ?? round);
    this.#rounds.set(id, round);
    // A new round forgets the attempt, whose handler must have returned.
    if (startsOver && this.#ledger.lastRun(id, this.#fences.get(id) ?? 0)?.result) return;
    const waits = next?.state === "pending" || next?.state === "scheduled";
    if (beginsUndo(before, next)) return;
    if (before?.state !== "running" || !waits || attemptIn(before) === attemptIn(next)) return;
    this.#find("W5", revision, id, `it was woken while attempt ${before.attempt} ran`);
  }

  /** A handler that waits for several steps together continues when the first one fails. */
  #checkTogether(step: TaskStep): void {
    const { revision, id, next, task } = step;
    const waitsFor = this.#ledger.together.get(`${id}@${this.#fences.get(id)}`) ?? [];
    for (const name of next?.asleep ? waitsFor : []) {
      const own = this.#ledger.diary.keyOfStep(id, this.#fences.get(id) ?? 0, name);
      const state = this.#history.tasks.get(`${id}/${currentKey(task.spec ?? {}, own)}`)?.state;
      if (!state || !isFinal(state.state) || state.state === "succeeded") continue;
      this.#find("W4", revision, id, `it falls asleep although ${name} has failed`);
    }
    if (next?.state !== "running") this.#fences.delete(id);
    else if (!isNoted(step)) this.#fences.set(id, revision);
  }

  /** Some tasks sleep until all of several steps have succeeded, or the first one has failed. */
  #checkFailure({ revision, id, next, task }: TaskStep): void {
    if (!next || !isFinal(next.state) || next.state === "succeeded") return;
    const parent = this.#history.tasks.get(task.spec?.parent?.id ?? "");
    if (parent?.state?.asleep?.failures !== 1) return;
    this.#find("W4", revision, parent.spec?.id ?? "", `it still sleeps although ${id} has failed`);
  }

  #remember(event: WatchEvent, read: readonly WatchEvent[]): void {
    const { key, modRevision } = event;
    const before = this.#steps.get(key);
    if (event.type === "delete") {
      this.#steps.delete(key);
      return;
    }
    // This record is not a step, and grows.
    if (key.endsWith(`#${HISTORY_NOTES_KEY}`)) return;
    const next = decodeStep(event.entry.value);
    this.#steps.set(key, next);
    if (before?.kind === "task" && !next.done) {
      this.#find("W1", modRevision, key, "another task was begun for the same step");
    }
    const id = key.slice("step/".length, key.indexOf("#"));
    if (next.kind === "tasks" && next.done && !next.error) this.#checkMany(event, id, next);
    if (next.kind === "signal" && next.done) {
      const born = this.#since.get(id) ?? 0;
      const own = read.filter((mail) => mail.key.startsWith(`mail/${id}#`));
      const early = own.some((mail) => (this.#since.get(mail.key) ?? born) < born);
      if (early) this.#find("W2", modRevision, key, "it was sent to an earlier task of this id");
    }
    if (before?.done !== 1) return;
    const { generation = 1 } = this.#history.tasks.get(id)?.state ?? {};
    // A failed step is repeated after somebody has retried the task.
    if ((before.error || before.failed || next.resolved) && generation > (before.generation ?? 0))
      return;
    this.#find("W2", modRevision, key, "a finished step is written again");
  }

  /** A step of many tasks is complete when all have ended, and records the number of inputs. */
  #checkMany({ key, modRevision }: WatchEvent, id: string, { inputs }: StepRecord): void {
    const prefix = `${id}/${key.slice(key.indexOf("#") + 1)}.`;
    const given: (readonly Partial<Row>[])[] = [];
    for (const [step, { spec, state }] of this.#history.tasks) {
      if (!step.startsWith(prefix) || spec?.parent?.id !== id) continue;
      // Sorted by number, because several commits create them, in any order.
      given[Number(step.slice(prefix.length))] =
        spec.chunk && Array.isArray(spec.input) ? spec.input : [spec.input];
      if (state && isFinal(state.state)) continue;
      this.#find("W2", modRevision, key, `it is finished although ${step} has not ended`);
    }
    const all = given.flat();
    if (all.length !== inputs) {
      this.#find(
        "W2",
        modRevision,
        key,
        `it is finished with ${inputs} inputs instead of ${all.length}`,
      );
    }
    const wrong = wrongRow(all.flatMap(({ row }) => (row ? [row] : [])));
    if (wrong) this.#find("W13", modRevision, key, wrong);
  }

  #deliver({ type, key, modRevision }: WatchEvent): void {
    if (type === "put") this.#since.set(key, modRevision);
    else this.#since.delete(key);
    const box = key.slice("mail/".length, key.lastIndexOf("/"));
    const mail = this.#mail.get(box) ?? new Set();
    if (type === "put") mail.add(key);
    else mail.delete(key);
    this.#mail.set(box, mail);
  }

  /** Only the parent may start a step. */
  #begin(revision: number, event: WatchEvent, steps: readonly TaskStep[]): void {
    if (event.type === "delete") {
      this.#ledger.forget(parseTaskKey(event.key)?.id ?? "");
      return;
    }
    const { id, parent } = decodeSpec(event.entry.value);
    if (event.entry.version === 1) this.#since.set(id, revision);
    // A step changes its own spec when it starts over or undoes, and anybody may retry its undo.
    else if (!steps.some((step) => step.id === id && runsAgain(step))) return;
    const state = parent && this.#history.tasks.get(parent.id)?.state;
    if (!parent || state?.state === "running") return;
    if (state?.asleep?.next?.some(({ spec }) => spec.id === id)) return;
    const slept = this.#history.tasks.get(parent.id)?.stateRevision === revision;
    if (!slept) this.#find("W1", revision, id, `it began while its parent was ${state?.state}`);
  }

  #checkSleep(revision: number, id: string): void {
    const { state } = this.#history.tasks.get(id) ?? {};
    if (!state?.asleep) return;
    const { on, signals = [], next = [], until } = state.asleep;
    const find = (what: string) => this.#find("W4", revision, id, `it sleeps on ${what}`);
    for (const step of on) {
      const { spec, state: its } = this.#history.tasks.get(step) ?? {};
      if (!spec && !next.some((one) => one.spec.id === step)) find(`${step}, which does not exist`);
      if (its && isFinal(its.state)) find(`${step}, which ended`);
    }
    for (const signal of signals) {
      const unread = this.#mail.get(`${id}#${signal}`)?.size ?? 0;
      if (unread > 0) find(`${signal}, which is there`);
    }
    for (const { after, spec } of next) {
      const begun = this.#history.tasks.get(spec.id)?.spec !== undefined;
      const ready = after.every(
        (one) => this.#history.tasks.get(one)?.state?.state === "succeeded",
      );
      if (ready && !begun) find(`${spec.id}, which could begin`);
    }
    if (on.length + signals.length === 0 && until === undefined) find("nothing");
  }

  #find(invariant: Invariant, revision: number, subject: string, what: string): void {
    this.findings.push({ invariant, revision, subject, what });
  }
}

function runsAgain({ before, next }: TaskStep): boolean {
  return !!before && isFinal(before.state) && !!next && !isFinal(next.state) && !undoes(next);
}

/** Identifies the attempt behind a state; for a waiting task, its last attempt. */
function attemptIn({ worker, hand, takenAt }: StateRecord): string {
  return `${worker}/${hand} ${takenAt}`;
}

/** The error in the rows of a step; they must be all rows of a single query, in order. */
function wrongRow(rows: readonly Row["row"][]): string | undefined {
  const [asked, , of = 0] = rows[0] ?? [];
  for (const [index, [when, at]] of rows.entries()) {
    if (when === asked && at === index) continue;
    return `input ${index} is row ${at} of the query at ${when}, and the first is of that at ${asked}`;
  }
  return rows.length === of
    ? undefined
    : `it had ${rows.length} inputs instead of the ${of} of its query`;
}
