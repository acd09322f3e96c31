/** R6 and R7: each piece of work has one idempotency key, and no other piece has that key. */
import type { WatchEvent } from "../../src/store/store.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { decodeStep } from "../../src/task/steps/step-record.ts";
import type { Find } from "./check.ts";
import type { Work } from "./diary.ts";
import type { Lineage, RevisionChanges } from "./lineage.ts";

/** A key as an attempt has got it. `own` is the key of its step in the store. */
interface Grant {
  readonly key: string;
  readonly fence: number;
  readonly own: string | undefined;
  readonly spec: SpecRecord;
}

/** Compares the keys that handlers got with the tasks as they were taken. */
export class KeyCheck {
  readonly #lineage: Lineage;
  readonly #find: Find;
  readonly #pieces = new Map<string, string>();
  readonly #grants = new Map<string, Grant>();
  /** The revision that has recorded the success of the work with a key. */
  readonly #done = new Map<string, number>();
  /** The key of each attempt of a task without steps, as `id@fence`. */
  readonly #own = new Map<string, string>();
  /** The requests that have created topmost tasks. */
  readonly #requests = new Set<string>();
  /** Tasks that a late copy of their request has created again; they may get their old keys. */
  readonly #echoes = new Set<string>();

  constructor(lineage: Lineage, find: Find) {
    this.#lineage = lineage;
    this.#find = find;
  }

  /** Reads one revision. */
  step({ revision, events, steps, specs }: RevisionChanges): void {
    for (const [id, before] of specs) {
      const { spec } = this.#lineage.now(id) ?? {};
      if (before || !spec || spec.parent) continue;
      const request = `${id} ${spec.createdAt} ${spec.sequence}`;
      if (this.#requests.has(request)) this.#echoes.add(id);
      this.#requests.add(request);
    }
    const ended = steps.filter(({ next }) => next?.state === "succeeded");
    const keys = ended.map(({ id }) => this.#own.get(`${id}@${this.#lineage.fenceOf(id)}`));
    for (const key of [...keys, ...events.map(keyInResult)]) {
      if (key !== undefined && !this.#done.has(key)) this.#done.set(key, revision);
    }
  }

  /** A handler has got a key. `own` is the key of its step in the store. */
  worked({ id, fence, step, kind, key }: Work, own: string | undefined): void {
    const taken = this.#lineage.at(id, fence);
    if (!taken || this.#echoes.has(id.split("/")[0] as string)) return;
    const { spec, born, fresh } = taken;
    if (step === undefined) this.#own.set(`${id}@${fence}`, key);
    const forgot = forgottenBy(spec, own);
    const piece =
      `the ${kind} of ${step ?? "the task"} in ${id} (created at ${born}, input ${fresh + 1}` +
      `${forgot === undefined ? "" : `, forgotten by run ${forgot}`})`;
    const other = this.#pieces.get(key) ?? piece;
    if (other !== piece) this.#find("R6", fence, id, `${piece} has the key of ${other}`);
    if ((this.#done.get(key) ?? fence) < fence) {
      this.#find("R6", fence, id, `${piece} has the key of work that has succeeded`);
    }
    const grant = { key, fence, own, spec };
    const known = this.#grants.get(piece) ?? grant;
    if (known.key !== key && !isForgottenBetween(known, grant))
      this.#find("R7", fence, id, `${piece} has two keys`);
    this.#pieces.set(key, piece);
    this.#grants.set(piece, grant);
  }
}

/** The last run that has forgotten a step. */
function forgottenBy({ forgot }: SpecRecord, own: string | undefined): number | undefined {
  return own === undefined ? undefined : (forgot?.[own] ?? forgot?.[`${own}:token`]);
}

/**
 * A forgotten use of a repeated name may return under another number, which does not show that. So
 * the number that it had in the earlier attempt decides.
 */
function isForgottenBetween(one: Grant, other: Grant): boolean {
  const { own } = one.fence < other.fence ? one : other;
  return forgottenBy(one.spec, own) !== forgottenBy(other.spec, own);
}

/** A function of a saga returns its key. */
function keyInResult(event: WatchEvent): string | undefined {
  if (event.type !== "put" || !event.key.startsWith("step/")) return undefined;
  const { kind, result } = decodeStep(event.entry.value);
  return kind === "function" ? (result as { key?: string } | undefined)?.key : undefined;
}
