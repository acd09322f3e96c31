/** R8 and R9: what follows a new input or time, and what stays. */
import { isDeepStrictEqual } from "node:util";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isNoted, type TaskStep, undoes } from "../oracle/task-step.ts";
import type { Run } from "../world/ledger.ts";
import type { Find } from "./check.ts";
import type { Diary } from "./diary.ts";
import type { Lineage, RevisionChanges } from "./lineage.ts";
import { GIVEN_LIMIT } from "./plan-sagas.ts";
import { costOf, LIMITS, SAGAS, type SagaInput, tenantOf } from "./program.ts";

/** Compares each spec of a saga with its input, and with the spec before it. */
export class ChangeCheck {
  readonly #lineage: Lineage;
  readonly #diary: Diary;
  readonly #find: Find;
  /** The key that the declared limits of each saga must have. */
  readonly #tenants = new Map<string, string>();
  /** Runs that have not been ready yet; their `totalTimeout` has not begun. */
  readonly #unready = new Set<string>();

  constructor(lineage: Lineage, diary: Diary, find: Find) {
    this.#lineage = lineage;
    this.#diary = diary;
    this.#find = find;
  }

  /** Checks one revision. */
  step(changes: RevisionChanges): void {
    for (const [id, before] of changes.specs) {
      const { spec } = this.#lineage.now(id) ?? {};
      if (!spec) this.#unready.delete(id);
      if (!spec || !SAGAS.includes(spec.name) || spec.parent) continue;
      if (!before && spec.dueAt !== undefined) this.#unready.add(id);
      const run = changes.runs.find((step) => step.id === id);
      const loops = run !== undefined && this.#loops(run);
      // A call that starts the task brings its own options.
      const isCalled = changes.events.some(({ key }) => key === `mail/${id}#/~start/input`);
      const last = isCalled ? undefined : before;
      const isNew = !isDeepStrictEqual(last?.input, spec.input) || spec.byName !== undefined;
      if (isNew && !loops) this.#tenants.set(id, tenantOf(spec.input as SagaInput));
      if (!spec.byName) this.#checkLimits(changes.revision, spec);
      if (last) this.#checkKept(changes.revision, last, spec, loops);
    }
    for (const step of changes.runs) if (!this.#loops(step)) this.#unready.add(step.id);
    for (const step of changes.steps) if (!isNoted(step)) this.#checkDeadline(step);
  }

  /** A handler starts. A restart may have left it to the worker to add the limits. */
  started({ id, fence, byHand }: Run): void {
    const { spec } = this.#lineage.at(id, fence) ?? {};
    if (spec && SAGAS.includes(spec.name) && !spec.parent && !byHand) this.#checkNames(fence, spec);
  }

  #checkNames(revision: number, { id, name, limits = [] }: SpecRecord): void {
    const names = limits.map((limit) => limit.name);
    const lacks = LIMITS[name]?.find((each) => !names.includes(each));
    if (lacks === undefined || names.includes(GIVEN_LIMIT)) return;
    this.#find("R8", revision, id, `it starts without its limit ${lacks}`);
  }

  #checkLimits(revision: number, { id, input, limits = [] }: SpecRecord): void {
    const tenant = this.#tenants.get(id);
    const due = costOf(input as SagaInput);
    for (const { name, key, cost = due } of limits.filter((each) => each.name !== GIVEN_LIMIT)) {
      const find = (what: string) => this.#find("R8", revision, id, `its limit ${name} ${what}`);
      if (key !== tenant) find(`has the key ${key} instead of ${tenant}`);
      if (cost !== due) find(`costs ${cost} instead of ${due}`);
    }
  }

  #checkKept(revision: number, before: SpecRecord, spec: SpecRecord, loops: boolean): void {
    for (const [what, of] of Object.entries(loops ? { ...KEPT, ...KEPT_BY_AGAIN } : KEPT)) {
      if (isDeepStrictEqual(of(before), of(spec))) continue;
      this.#find("R9", revision, spec.id, `its ${what} changed to ${JSON.stringify(of(spec))}`);
    }
  }

  /** A run has its whole `totalTimeout` from when it is first ready, or was due to be. */
  #checkDeadline({ revision, id, before, next, task }: TaskStep): void {
    if (!this.#unready.has(id) || next?.state === "scheduled") return;
    this.#unready.delete(id);
    const { totalMs, deadlineAt = Number.NaN, dueAt } = task.spec ?? {};
    if (next?.state !== "pending" || undoes(next) || totalMs === undefined) return;
    const due = before ? before.dueAt : dueAt;
    const readyAt = due !== undefined && due <= next.at ? [next.at, due] : [next.at];
    if (readyAt.includes(deadlineAt - totalMs)) return;
    this.#find("R8", revision, id, `it is ready with ${deadlineAt - next.at} of ${totalMs} ms`);
  }

  #loops({ id, before }: TaskStep): boolean {
    const attempt = `${id}@${this.#lineage.fenceOf(id)}`;
    return before?.state === "running" && this.#diary.loops.has(attempt);
  }
}

type Fields = Readonly<Record<string, (spec: SpecRecord) => unknown>>;

const KEPT: Fields = {
  tags: ({ tags }) => tags,
  "unique key": ({ unique }) => unique,
  retention: ({ retention }) => retention,
  "own limit": ({ limits }) => limits?.find(({ name }) => name === GIVEN_LIMIT),
};

const KEPT_BY_AGAIN: Fields = { deadline: ({ deadlineAt }) => deadlineAt };
