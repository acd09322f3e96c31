/** R1 to R3: an operation is one commit, or one recorded intent that any process finishes. */
import type { Writer } from "../network/network.ts";
import type { Find } from "./check.ts";
import type { Answer, Call, Diary } from "./diary.ts";
import type { Lineage, RevisionChanges } from "./lineage.ts";

/** Without faults an operation takes a few round trips, unless it polls. */
const CALL_MS_MAX = 1_000;

/** Keys of no task: a caller may hold a loop, declare a limit or a lane, and record a loss. */
const INCIDENTAL = /^(restored$|beat\/scan$|hold\/|lane\/|limit\/|permit\/~$)/;

/** The operations whose caller may help to finish what its first commit has recorded. */
const INTENTS = ["cancel", "remove"];

/** Judges the commits that the store has applied for each operation. */
export class CallerCheck {
  readonly #lineage: Lineage;
  readonly #diary: Diary;
  readonly #find: Find;
  /** The first commit of each call that has changed something. */
  readonly #firsts = new WeakMap<Call, { readonly revision: number; readonly key: string }>();
  /** The calls of `remove` that overlap another's removal. They clean up after it, too. */
  readonly #finishers = new WeakSet<Call>();
  /** The tasks whose removal had begun before the current revision. */
  #removing: ReadonlySet<string> = new Set();

  constructor(lineage: Lineage, diary: Diary, find: Find) {
    this.#lineage = lineage;
    this.#diary = diary;
    this.#find = find;
  }

  /** Checks one revision. */
  step(changes: RevisionChanges, writer: Writer | undefined): void {
    // A request that its sender has given up may belong to an earlier operation.
    const call = writer && !writer.late ? this.#diary.calls.get(writer.process.name) : undefined;
    for (const open of this.#diary.calls.values()) {
      const isRemoved = this.#removing.has(open.id) || (open !== call && removes(changes, open.id));
      const isJoining = isRemoved && !this.#firsts.has(open);
      if (isJoining && open.operation.kind === "remove") this.#finishers.add(open);
    }
    if (call) this.#checkCommit(changes, call);
    for (const { id, revision } of changes.runs) {
      if (this.#removing.has(id)) this.#find("R2", revision, id, "it runs although half removed");
    }
    this.#removing = new Set(this.#lineage.removing);
    for (const id of this.#removing) {
      if (!this.#lineage.isListed(id) || this.#lineage.now(id)?.spec.parent) continue;
      this.#find("R3", changes.revision, id, "it is listed as failed although half removed");
    }
    call?.committed();
  }

  /**
   * A caller has its answer. If it has missed the answer to a commit, the repetition may have been
   * refused because of the first copy.
   */
  answered(call: Call, { refusal, ms }: Answer, wasDisturbed: () => boolean): void {
    const { id, operation } = call;
    const first = this.#firsts.get(call);
    // A removal is recorded first, and may fail afterwards.
    const isIntent = first?.key.startsWith("removing/") && operation.kind === "remove";
    if (first && refusal && !call.isUnsure() && !(isIntent && refusal.startsWith("STORE_"))) {
      const what = `${operation.kind} was refused with ${refusal}, but has changed ${first.key}`;
      this.#find("R1", first.revision, id, what);
    }
    if (ms > CALL_MS_MAX && !wasDisturbed()) {
      this.#find("R2", 0, id, `${operation.kind} has kept its caller for ${ms.toFixed(0)} ms`);
    }
  }

  #checkCommit({ revision, events }: RevisionChanges, call: Call): void {
    const { id, operation } = call;
    const keys = events.map(({ key }) => key).filter((key) => !INCIDENTAL.test(key));
    // Anybody may finish a removal, or delete the signals that a retry has discarded.
    // The task may have been removed since the caller read it.
    const task = this.#lineage.now(id);
    const discards =
      (!task || task.spec.signalsAfter !== undefined) &&
      events.every(({ type, key }) => type === "delete" && key.startsWith(`mail/${id}#`));
    if (keys.length === 0 || discards || this.#removing.has(id) || this.#finishers.has(call))
      return;
    if (operation.kind === "retry" && endsBackoffBelow(id, events)) return;
    const first = this.#firsts.get(call);
    const key = keys.find((each) => each === `removing/${id}`) ?? (keys[0] as string);
    if (!first) this.#firsts.set(call, { revision, key });
    const find = (what: string) => this.#find("R2", revision, id, `${operation.kind} ${what}`);
    if (key === `removing/${id}` && operation.kind !== "remove") find("begins a removal");
    else if (!first && !keys.some((each) => isOwn(each, call))) find(`changes ${key} first`);
    else if (first && !call.isUnsure() && !INTENTS.includes(operation.kind)) {
      find(`changes ${key} after its commit at ${first.revision}`);
    }
  }
}

/** Whether a revision deletes a task. A small one is removed without a recorded intent. */
function removes({ events }: RevisionChanges, id: string): boolean {
  return events.some(({ type, key }) => type === "delete" && key === `task/${id}#spec`);
}

/** Whether a commit makes a step ready that waited for its retry. */
function endsBackoffBelow(id: string, events: RevisionChanges["events"]): boolean {
  const has = (type: string, prefix: string) =>
    events.some((event) => event.type === type && event.key.startsWith(prefix));
  const isBelow = has("put", `task/${id}/`) && !has("put", `task/${id}#`);
  return isBelow && has("delete", "retry/") && has("put", "ready/");
}

/** Whether a key records an operation on the task itself. */
function isOwn(key: string, { id, operation }: Call): boolean {
  if (operation.kind === "retry below") return key.startsWith(`task/${id}/`);
  return key.startsWith(`task/${id}#`) || key.startsWith(`mail/${id}#`) || key === `removing/${id}`;
}
