/**
 * Commits the writes of a workflow under its attempt's fence.
 *
 * The first write also notes in the task's state that there are steps. This may change the format
 * of the task (`task/records/task-format.ts`): it moves into an in-flight list of its own, which
 * only workers that know steps rescue. It also moves the fence (the revision that guards its
 * writes), so other writes wait for it, or are repeated. The same happens for the first step that
 * has an undo.
 *
 * The worker learns of a cancel by a watch, which may be late. So each record is also guarded by
 * the absence of a cancel. If that guard fails, the record is written without it, and the cancel is
 * known before the event is delivered. The same goes for the tasks above this one: when one of them
 * is cancelled or has ended, the cancel of this task is only a matter of time.
 *
 * The record of a transactional step depends on a row outside of the store. If a new server cannot
 * be proven to have that row, no further record is applied, and the task is given back. Its next
 * attempt reads the row through the application's connection.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { encodeState } from "../../broker/moves/move-writes.ts";
import { permitsMoved } from "../../broker/moves/permits.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { tiedTo } from "../../store/epochs.ts";
import { PART_OPS_MAX, partBytes, TOGETHER_BYTES_MAX } from "../../store/limits.ts";
import { keyAbsent, type Part, put } from "../../store/part.ts";
import type { PartResult, Revision } from "../../store/store.ts";
import { type Attempt, attemptHolds, attemptWith, withSteps } from "../../task/attempts/attempt.ts";
import { AttemptStaleError } from "../../task/failure.ts";
import { deadlinesMoved } from "../../task/indexes/deadline-entries.ts";
import { ADMISSION_KEY, inFlightKey, taskKey } from "../../task/keys/keyspace.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { hasSteps, UNDO } from "../../task/records/current.ts";
import { decodeSpec } from "../../task/records/decode.ts";
import { toRunning } from "../../task/records/next-state.ts";
import type { InFlightRecord, SpecRecord } from "../../task/records/records.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { stoppedBy } from "../../task/steps/above.ts";
import type { HostCommits, NewTask, Started } from "./engine/host.ts";
import type { StepsRun, StepsWorker } from "./steps-run.ts";

/** Most tasks in one commit; leaves room for parts that the store adds. */
const TOGETHER_MAX = 90;

/** The commits of one attempt's steps. */
export class StepCommits implements HostCommits {
  /** A guard has found that this task or one above it is cancelled, or one above has ended. */
  foundCancel = false;
  readonly guardsMax: number;
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  /** The keys whose presence means a cancel. */
  readonly #cancelKeys: readonly string[];
  #hasUndo = false;
  #stateWrite: Promise<unknown> | undefined;
  #progressFlushed: Promise<void> | undefined;
  /** Aborts when a row that the attempt has seen is in doubt. */
  #doubt: AbortController | undefined;

  constructor(worker: StepsWorker, run: StepsRun) {
    this.#deps = worker;
    this.#run = run;
    const above = stoppedBy(run.spec ?? run.attempt.ready, run.attempt.state);
    const cancels = [run.attempt.id, ...above].map((task) => taskKey(task, "cancel"));
    this.#cancelKeys = [...cancels, ...above.map(overKey)];
    this.guardsMax = PART_OPS_MAX - 1 - this.#cancelKeys.length;
  }

  declaresUndo(): void {
    this.#hasUndo = true;
  }

  dependOnRow(): () => void {
    const doubt = this.#doubt ?? new AbortController();
    this.#doubt = doubt;
    return () => {
      if (doubt.signal.aborted) return;
      doubt.abort();
      this.#run.lose("step");
    };
  }

  flushProgress(): void {
    this.#progressFlushed = this.#run.output.progress.flush(async (write) => {
      const part = { guards: [], writes: [write], witness: write.key };
      return (await this.#commitFenced(part, this.#send)) ?? this.#lose();
    });
  }

  lostBy(attempt: Attempt): Promise<boolean> {
    return this.#run.lostBy(attempt);
  }

  /** @throws AttemptStaleError (`ATTEMPT_STALE`) if the attempt has lost its task. */
  async commit(part: Part): Promise<Revision> {
    if (this.#progressFlushed) await this.#progressFlushed;
    return (await this.#commitFenced(part, (held) => this.#unlessCancelled(held))) ?? this.#lose();
  }

  /**
   * Creates tasks, each in a part of its own. A single one may be taken by this worker in the same
   * part. Throws like {@link commit}.
   */
  async start(tasks: readonly NewTask[], noneRuns = false): Promise<readonly Started[]> {
    const { store, runtime, giveUp, next } = this.#deps;
    const [only] = tasks;
    if (only && tasks.length === 1) {
      const { guards, writes, witness } = only.part;
      const part = { guards, writes, ...(witness !== undefined && { witness }) };
      const started = this.#commitFenced(part, (held) => next().commit(held, this.#send, noneRuns));
      if (noneRuns) this.#shareState(started);
      const revision = await started;
      if (revision !== undefined) return [{ is: "created", revision }];
    }
    // The task's state must say that there are steps before the first one starts.
    await this.commit({ guards: [], writes: [] });
    const { attempt } = this.#run;
    const answers = await mapConcurrent([...chunksOf(tasks)], (chunk) => {
      const parts = chunk.map(({ part, specKey }): Part => {
        const guards = [attemptHolds(attempt), ...part.guards];
        return { ...part, guards, otherwise: [specKey, ADMISSION_KEY] };
      });
      return commitUntilKnown(store, parts, runtime, giveUp);
    });
    const isRefused = answers.flat().some(({ applied }) => !applied);
    if (isRefused && !(await this.#run.lostBy(attempt))) return this.start(tasks);
    return answers.flat().map(({ applied, revision, reads: [spec, noSpace] }): Started => {
      if (applied) return { is: "created", revision };
      if (!spec) return noSpace ? { is: "no room", revision } : this.#lose();
      const isOurs = readOr(spec, decodeSpec)?.parent?.id === attempt.id;
      return { is: isOurs ? "existed" : "taken", revision };
    });
  }

  /** Lets a child that ends in this worker use this task's state without reading it. */
  #shareState(started: Promise<unknown>): void {
    const seen = () => {
      const { id, state, fence, heldAt = fence } = this.#run.attempt;
      return { id, state, revision: heldAt };
    };
    this.#deps.parents.runsHere(this.#run.attempt.id, started.then(seen, seen));
  }

  /** Commits a part under the fence. Returns its revision; `undefined` if it was refused. */
  async #commitFenced(
    part: Part,
    send: (part: Part) => Promise<PartResult>,
  ): Promise<Revision | undefined> {
    while (this.#stateWrite) await this.#stateWrite;
    const { attempt } = this.#run;
    const held = { ...part, guards: [attemptHolds(attempt), ...part.guards] };
    if (hasSteps(attempt.state) && (attempt.state.undo || !this.#hasUndo)) {
      if (part.writes.length === 0) return attempt.heldAt ?? attempt.fence;
      const { applied, revision } = await send(held);
      if (applied) return revision;
      return (await this.#run.lostBy(attempt)) ? undefined : this.#commitFenced(part, send);
    }
    const marked = this.#commitWithState(attempt, held, send);
    this.#stateWrite = this.#run.tracksWrite(marked).then(() => {
      this.#stateWrite = undefined;
    });
    await this.#stateWrite;
    return (await marked)?.heldAt;
  }

  /** Commits a part together with the state that says that the task has steps, or an undo. */
  async #commitWithState(
    attempt: Attempt,
    part: Part,
    send: (part: Part) => Promise<PartResult>,
  ): Promise<Attempt | undefined> {
    const { takenBatches, worker, store } = this.#deps;
    const { id, position } = attempt;
    const spec = this.#run.spec as SpecRecord;
    const undo = this.#hasUndo && { undo: UNDO.declared };
    const marked = attemptWith(attempt, { ...withSteps(attempt), ...undo }).state;
    const [before, format] = [formatOf(spec, attempt.state), formatOf(spec, marked)];
    const moves = format !== before;
    const hand = moves ? takenBatches.begin() : (attempt.state.hand as number);
    const state = toRunning(marked, marked.at, { hand });
    const taken: InFlightRecord = { queues: { [position.queue]: [id] } };
    const witness = taskKey(id, "state");
    const writes = [
      put(witness, encodeState(spec, state)),
      ...(moves ? [put(inFlightKey(worker, hand), format.encode(taken))] : []),
      ...(moves ? permitsMoved(attempt, state, format) : []),
      ...(moves ? deadlinesMoved([spec, attempt.state], [spec, marked]) : []),
      ...part.writes,
    ];
    const { applied, revision } = await send({ guards: part.guards, writes, witness });
    if (moves) takenBatches.taken(hand, applied ? [id] : []);
    if (!applied) return undefined;
    if (moves) {
      const rest = takenBatches.ended(attempt.state.hand as number, id, false);
      if (rest.length > 0) store.commit(rest).catch(() => {});
    }
    return { ...attempt, state, heldAt: revision };
  }

  async #unlessCancelled(part: Part): Promise<PartResult> {
    if (this.foundCancel || this.#run.cancelRequest) return this.#send(part);
    const otherwise = this.#cancelKeys;
    const guards = [...part.guards, ...otherwise.map((key) => keyAbsent(key))];
    const result = await this.#send({ ...part, guards, otherwise });
    if (result.applied || !otherwise.some((_, index) => result.reads[index])) return result;
    this.foundCancel = true;
    return this.#send(part);
  }

  readonly #send = async (part: Part): Promise<PartResult> => {
    const { store, runtime, giveUp } = this.#deps;
    const tied = tiedTo(this.#doubt && { ended: this.#doubt.signal }, part);
    const [result] = await commitUntilKnown(store, [tied], runtime, giveUp);
    return result as PartResult;
  };

  #lose(): never {
    if (!this.#doubt?.signal.aborted) this.#run.lose("step");
    throw new AttemptStaleError(`This attempt no longer holds task ${this.#run.attempt.id}.`);
  }
}

/** Splits a list into chunks that fit one commit each. */
function* chunksOf(tasks: readonly NewTask[]): Generator<readonly NewTask[], void> {
  let chunk: NewTask[] = [];
  let bytes = 0;
  for (const task of tasks) {
    const size = partBytes(task.part) + 1_000;
    if (chunk.length === TOGETHER_MAX || (chunk.length > 0 && bytes + size > TOGETHER_BYTES_MAX)) {
      yield chunk;
      chunk = [];
      bytes = 0;
    }
    chunk.push(task);
    bytes += size;
  }
  if (chunk.length > 0) yield chunk;
}
