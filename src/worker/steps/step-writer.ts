/**
 * Records steps in the order in which they end. Only one write is under way at a time, so that
 * earlier records have lower revisions; steps that end meanwhile are written together.
 *
 * The first write also notes in the task's state that there are steps. This may change the form of
 * the task (`task/form.ts`): it moves into a batch of its own, which only workers that know steps
 * rescue. It also moves the attempt's fence; a write that is refused for this reason does not mean
 * that the task is lost (`StepsHost`).
 *
 * Records are also guarded by the absence of a cancel, but only to learn of it (`cancellation.ts`).
 *
 * While the store is unavailable, writes wait. If it refuses one, the attempt has lost its task:
 * then no pending promise resolves, and the attempt ends.
 */
import { createDeferred, type Deferred } from "../../base/deferred.ts";
import { encodeState } from "../../broker/moves/move-writes.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { PART_OPS_MAX, partBytes } from "../../store/limits.ts";
import { type Guard, keyAbsent, type Part, put, type Write } from "../../store/part.ts";
import type { PartResult, Revision } from "../../store/store.ts";
import { type Attempt, attemptHolds, withSteps } from "../../task/attempt.ts";
import { deadlineWrites } from "../../task/deadline-entries.ts";
import { formOf } from "../../task/form.ts";
import { handKey, taskKey } from "../../task/keyspace.ts";
import type { HandRecord, SpecRecord } from "../../task/records.ts";
import type { Cancellation } from "./cancellation.ts";
import type { StepsHost, StepsWorld } from "./step-desk.ts";

/** Most writes in one part; leaves room for those that note that there are steps. */
const WRITES_MAX = 25;
/** Most bytes written together; one more result of the largest size fits beside them. */
const BYTES_MAX = 200_000;

interface Waiting {
  readonly guards: readonly Guard[];
  readonly writes: readonly Write[];
  readonly done: Deferred<Revision | undefined>;
  /** It creates a task, and may be refused although the attempt holds its own. */
  readonly starts: boolean;
}

/** Writes the step records of one attempt. */
export class StepWriter {
  readonly #with: StepsWorld;
  readonly #host: StepsHost;
  readonly #cancellation: Cancellation;
  #waiting: Waiting[] = [];
  #writing: Promise<void> | undefined;
  #lost = false;

  constructor(world: StepsWorld, host: StepsHost, cancellation: Cancellation) {
    this.#with = world;
    this.#host = host;
    this.#cancellation = cancellation;
  }

  /** Whether a requested write may not have landed yet. */
  get busy(): boolean {
    return this.#writing !== undefined;
  }

  /** Resolves when no write is under way. */
  async idle(): Promise<void> {
    while (this.#writing) await this.#writing;
  }

  /** Stores these writes in one part; an empty list only notes that there are steps, if needed. */
  write(writes: readonly Write[], guards: readonly Guard[] = []): Promise<Revision> {
    return this.#ask({ guards, writes, starts: false }) as Promise<Revision>;
  }

  /**
   * Creates a task in one part, in which this worker may also take it. Resolves to `undefined` if
   * the part is refused.
   */
  start({ guards, writes }: Part): Promise<Revision | undefined> {
    return this.#ask({ guards, writes, starts: true });
  }

  #ask(wanted: Omit<Waiting, "done">): Promise<Revision | undefined> {
    const done = createDeferred<Revision | undefined>();
    this.#waiting.push({ ...wanted, done });
    this.#writing ??= this.#run();
    return done.promise;
  }

  async #run(): Promise<void> {
    // Steps that end in the same turn are written together.
    await Promise.resolve();
    while (this.#waiting.length > 0 && !this.#lost) {
      const some = this.#next();
      try {
        await this.#flush(some);
      } catch (error) {
        for (const { done } of some) done.reject(error);
      }
    }
    this.#writing = undefined;
  }

  async #flush(some: readonly Waiting[]): Promise<void> {
    const { attempt, spec } = this.#host;
    const writes = some.flatMap((each) => each.writes);
    const own = some.flatMap((each) => each.guards);
    const starts = some[0]?.starts === true;
    if (attempt.state.steps === 1) {
      if (writes.length === 0) {
        for (const { done } of some) done.resolve(attempt.heldAt ?? attempt.fence);
        return;
      }
      const guards = [attemptHolds(attempt), ...own];
      const revision = await this.#commit({ guards, writes, ...witnessOf(writes) }, starts);
      if (revision !== undefined || starts) for (const { done } of some) done.resolve(revision);
      return;
    }
    const marked = this.#mark(attempt, spec as SpecRecord, { guards: own, writes }, starts);
    this.#host.marks(marked);
    const held = await marked;
    if (held || starts) for (const { done } of some) done.resolve(held?.heldAt);
  }

  /** As many requests as fit one part. */
  #next(): Waiting[] {
    let count = 0;
    let ops = 0;
    let bytes = 0;
    let guardsLeft = PART_OPS_MAX - 1 - this.#cancellation.keys.length;
    for (const { guards, writes, starts } of this.#waiting) {
      guardsLeft -= guards.length;
      ops += writes.length;
      bytes += partBytes({ guards: [], writes });
      // The task that starts may belong to another one, which must not refuse the other writes.
      const fits = ops <= WRITES_MAX && bytes <= BYTES_MAX && guardsLeft >= 0 && !starts;
      if (count > 0 && !fits) break;
      count += 1;
      if (starts) break;
    }
    return this.#waiting.splice(0, count);
  }

  async #mark(
    attempt: Attempt,
    spec: SpecRecord,
    also: Pick<Part, "guards" | "writes">,
    starts: boolean,
  ): Promise<Attempt | undefined> {
    const { hands, worker, store } = this.#with;
    const { id, position } = attempt;
    const told = { ...attempt.state, ...withSteps(attempt) };
    const form = formOf(spec, told);
    const moves = form !== formOf(spec, attempt.state);
    const hand = moves ? hands.begin() : (attempt.state.hand as number);
    const state = { ...told, hand };
    const taken: HandRecord = { queues: { [position.queue]: [id] } };
    const writes = [
      put(taskKey(id, "state"), encodeState(spec, state)),
      ...(moves ? [put(handKey(worker, hand), form.encode(taken))] : []),
      ...(moves ? deadlineWrites(spec, form) : []),
      ...also.writes,
    ];
    const witness = taskKey(id, "state");
    const guards = [attemptHolds(attempt), ...also.guards];
    const heldAt = await this.#commit({ guards, writes, witness }, starts);
    if (heldAt === undefined) return undefined;
    if (moves) {
      hands.taken(hand, 1);
      const rest = hands.ended(attempt.state.hand as number, false);
      if (rest.length > 0) store.commit(rest).catch(() => {});
    }
    return { ...attempt, state, heldAt };
  }

  async #commit(part: Part, starts: boolean): Promise<Revision | undefined> {
    const { store, world, giveUp, next } = this.#with;
    const commit = async (own: Part) => {
      const [result] = await commitUntilKnown(store, [own], world, giveUp);
      return result as PartResult;
    };
    const otherwise = starts ? [] : this.#cancellation.keys;
    const guards = [...part.guards, ...otherwise.map((key) => keyAbsent(key))];
    const result = starts ? next().commit(part, commit) : commit({ ...part, guards, otherwise });
    const { applied, revision, reads } = await result;
    if (applied) return revision;
    if (starts) return undefined;
    if (otherwise.some((_, index) => reads[index])) {
      this.#cancellation.found();
      return this.#commit(part, starts);
    }
    this.#lost = true;
    this.#host.lose("step");
    return undefined;
  }
}

/** The record of a step is unique, because it names the attempt that wrote it. */
function witnessOf(writes: readonly Write[]): { readonly witness?: string } {
  const first = writes.find(({ op }) => op === "put");
  return first ? { witness: first.key } : {};
}
