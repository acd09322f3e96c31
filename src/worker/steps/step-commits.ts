/**
 * Commits the writes of a workflow's steps: their records, and their child tasks.
 *
 * Each write is a `Part`, one conditional transaction. It is guarded by the attempt's "fence": the
 * revision of the task's state as this attempt last wrote it. So an attempt that has lost its task
 * can write nothing. If a guard fails, the keys in the part's `otherwise` are read to show why.
 * After a lost response, the `witness` key shows whether the part was applied.
 *
 * Three cases need more:
 * - The first write also notes in the task's state that it has steps, and later that it has an
 *   undo. That moves the fence, so other writes wait for it, or are repeated. It may also change
 *   the task's stored format. The task then moves into an in-flight list of its own (the record
 *   from which a lost worker's tasks are rescued), which only workers that know steps rescue.
 * - The worker learns of a cancel by a watch, which may be late. So each record is also guarded by
 *   the absence of a cancel. If that guard fails, the record is written without it, and the cancel
 *   is known before the handler gets the step's result. An ancestor that is cancelled or has ended
 *   counts too, since this task's cancel is then only a matter of time.
 * - The record of a `ctx.transaction` depends on a row outside of the store. If a new database
 *   server cannot be proven to have that row, no further record is applied, and the task is
 *   requeued. Its next attempt reads the row through the application's connection.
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
const TASKS_PER_COMMIT_MAX = 90;

/** The commits of one attempt's steps. */
export class StepCommits implements HostCommits {
  /**
   * A guard has found that this task or an ancestor is cancelled, or that an ancestor has ended.
   */
  foundCancel = false;
  /** The most guards that a caller's part may have, beside those that are added here. */
  readonly guardsMax: number;
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  /** The keys whose presence means a cancel. */
  readonly #cancelKeys: readonly string[];
  #hasUndo = false;
  /** Set while the task's state is being rewritten, which moves the fence. */
  #stateWrite: Promise<unknown> | undefined;
  #progressFlushed: Promise<void> | undefined;
  /** Aborts when a failover may have lost the row of a `ctx.transaction` of this attempt. */
  #rowInDoubt: AbortController | undefined;

  constructor(worker: StepsWorker, run: StepsRun) {
    this.#deps = worker;
    this.#run = run;
    const above = stoppedBy(run.spec ?? run.attempt.ready, run.attempt.state);
    const cancels = [run.attempt.id, ...above].map((task) => taskKey(task, "cancel"));
    this.#cancelKeys = [...cancels, ...above.map(overKey)];
    this.guardsMax = PART_OPS_MAX - 1 - this.#cancelKeys.length;
  }

  /** Makes the next commit note in the task's state that there is something to undo. */
  declaresUndo(): void {
    this.#hasUndo = true;
  }

  /** Makes later commits depend on a transaction's row. Call the result if the row may be lost. */
  dependOnRow(): () => void {
    const doubt = this.#rowInDoubt ?? new AbortController();
    this.#rowInDoubt = doubt;
    return () => {
      if (doubt.signal.aborted) return;
      doubt.abort();
      this.#run.lose("step");
    };
  }

  /** Stores the progress that the handler has reported, before any later commit. */
  flushProgress(): void {
    this.#progressFlushed = this.#run.output.progress.flush(async (write) => {
      const part = { guards: [], writes: [write], witness: write.key };
      return (await this.#commitFenced(part, this.#send)) ?? this.#lose();
    });
  }

  /**
   * After a refused write: true if the task is lost, false if the attempt has only moved its fence.
   */
  lostBy(attempt: Attempt): Promise<boolean> {
    return this.#run.lostBy(attempt);
  }

  /** @throws AttemptStaleError (`ATTEMPT_STALE`) if the attempt has lost its task. */
  async commit(part: Part): Promise<Revision> {
    if (this.#progressFlushed) await this.#progressFlushed;
    return (
      (await this.#commitFenced(part, (fenced) => this.#unlessCancelled(fenced))) ?? this.#lose()
    );
  }

  /**
   * Creates child tasks, each in a part of its own. A single child may be taken by this worker in
   * the same part, which saves a commit. `noneRuns` says that no other child is under way. Throws
   * like {@link commit}.
   */
  async start(tasks: readonly NewTask[], noneRuns = false): Promise<readonly Started[]> {
    const { store, runtime, giveUp, next } = this.#deps;
    const [only] = tasks;
    if (only && tasks.length === 1) {
      const { guards, writes, witness } = only.part;
      const part = { guards, writes, ...(witness !== undefined && { witness }) };
      const started = this.#commitFenced(part, (fenced) =>
        next().commit(fenced, this.#send, noneRuns),
      );
      if (noneRuns) this.#shareState(started);
      const revision = await started;
      if (revision !== undefined) return [{ is: "created", revision }];
    }
    // The task's state must say that there are steps before the first one starts.
    await this.commit({ guards: [], writes: [] });
    const { attempt } = this.#run;
    const answers = await mapConcurrent([...batchesOf(tasks)], (chunk) => {
      const parts = chunk.map(({ part, specKey }): Part => {
        const guards = [attemptHolds(attempt), ...part.guards];
        return { ...part, guards, otherwise: [specKey, ADMISSION_KEY] };
      });
      return commitUntilKnown(store, parts, runtime, giveUp);
    });
    const isRefused = answers.flat().some(({ applied }) => !applied);
    if (isRefused && !(await this.#run.lostBy(attempt))) return this.start(tasks);
    // For a refused part, the reads show why: the id exists, or the store admits no new tasks. If
    // neither, the fence has failed.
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
    const fenced = { ...part, guards: [attemptHolds(attempt), ...part.guards] };
    if (hasSteps(attempt.state) && (attempt.state.undo || !this.#hasUndo)) {
      if (part.writes.length === 0) return attempt.heldAt ?? attempt.fence;
      const { applied, revision } = await send(fenced);
      if (applied) return revision;
      return (await this.#run.lostBy(attempt)) ? undefined : this.#commitFenced(part, send);
    }
    const rewrite = this.#commitWithState(attempt, fenced, send);
    this.#stateWrite = this.#run.tracksWrite(rewrite).then(() => {
      this.#stateWrite = undefined;
    });
    await this.#stateWrite;
    return (await rewrite)?.heldAt;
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
    const newState = attemptWith(attempt, { ...withSteps(attempt), ...undo }).state;
    const [before, format] = [formatOf(spec, attempt.state), formatOf(spec, newState)];
    const changesFormat = format !== before;
    // `hand` is the number of the in-flight list that names the task.
    const hand = changesFormat ? takenBatches.begin() : (attempt.state.hand as number);
    const state = toRunning(newState, newState.at, { hand });
    const taken: InFlightRecord = { queues: { [position.queue]: [id] } };
    const witness = taskKey(id, "state");
    const writes = [
      put(witness, encodeState(spec, state)),
      ...(changesFormat ? [put(inFlightKey(worker, hand), format.encode(taken))] : []),
      ...(changesFormat ? permitsMoved(attempt, state, format) : []),
      ...(changesFormat ? deadlinesMoved([spec, attempt.state], [spec, newState]) : []),
      ...part.writes,
    ];
    const { applied, revision } = await send({ guards: part.guards, writes, witness });
    if (changesFormat) takenBatches.taken(hand, applied ? [id] : []);
    if (!applied) return undefined;
    if (changesFormat) {
      const rest = takenBatches.ended(attempt.state.hand as number, id, false);
      if (rest.length > 0) store.commit(rest).catch(() => {});
    }
    return { ...attempt, state, heldAt: revision };
  }

  /**
   * Sends a part with guards against a cancel. If one fails, notes that and sends it without them.
   */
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
    const tied = tiedTo(this.#rowInDoubt && { ended: this.#rowInDoubt.signal }, part);
    const [result] = await commitUntilKnown(store, [tied], runtime, giveUp);
    return result as PartResult;
  };

  #lose(): never {
    if (!this.#rowInDoubt?.signal.aborted) this.#run.lose("step");
    throw new AttemptStaleError(`This attempt no longer holds task ${this.#run.attempt.id}.`);
  }
}

/** Splits a list into chunks that fit one commit each. */
function* batchesOf(tasks: readonly NewTask[]): Generator<readonly NewTask[], void> {
  let chunk: NewTask[] = [];
  let bytes = 0;
  for (const task of tasks) {
    const size = partBytes(task.part) + 1_000;
    if (
      chunk.length === TASKS_PER_COMMIT_MAX ||
      (chunk.length > 0 && bytes + size > TOGETHER_BYTES_MAX)
    ) {
      yield chunk;
      chunk = [];
      bytes = 0;
    }
    chunk.push(task);
    bytes += size;
  }
  if (chunk.length > 0) yield chunk;
}
