/**
 * Lets a worker *adopt* the running task of a dead worker, if an agent is executing a call for that
 * task or already has its result. Normally a dead worker's tasks are requeued, but this one stays
 * `running`: its attempt continues in the new worker, keeps its permits of limits, and picks up the
 * call. The adoption's revision is the attempt's new fence, which guards all its later writes.
 */
import { type Guard, keyAbsent, keyPresent, type Part, put } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import { inFlightKey, signalKey, taskKey } from "../../task/keys/keyspace.ts";
import {
  type Acceptance,
  hasLeftNodeDown,
  isUnderWay,
  settlesAttempt,
} from "../../task/nodes/acceptances.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { editionOf, outcomesOf } from "../../task/records/current.ts";
import { toRunning } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import { countsOf, encodeRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { encodeState } from "./move-writes.ts";
import { permitsIn } from "./permits.ts";

/**
 * Maximum adoptions after the remote method has ended. Beyond that, the handler may be crashing its
 * workers, so the task is rescued like any other (`suspects.ts`).
 */
const ADOPTIONS_MAX = 3;

/** A running task without a worker, and the calls of its attempt that agents have accepted. */
export interface AdoptableTask {
  readonly task: StoredTask;
  readonly state: StateRecord;
  readonly accepted: readonly Acceptance[];
}

/** A worker that takes such tasks over. */
export interface Adopter {
  /** Whether it runs tasks like this one. */
  serves(task: AdoptableTask): boolean;
  /** Resolves to false if the task has changed. */
  adopt(task: AdoptableTask): Promise<boolean>;
}

/** The task with its calls, if it can be adopted. `allCalls` may include those of other tasks. */
export function asAdoptable(
  task: StoredTask,
  state: StateRecord,
  allCalls: readonly Acceptance[],
): AdoptableTask | undefined {
  const attempt = { edition: editionOf(task.spec, state), outcomes: outcomesOf(state) };
  const isOfAttempt = (call: Acceptance) =>
    call.id === task.id && settlesAttempt(call.record, attempt);
  const accepted = allCalls.filter((call) => isOfAttempt(call) && !isLostForGood(call));
  if (accepted.length === 0) return undefined;
  const mayCrashWorkers = (state.adopted ?? 0) >= ADOPTIONS_MAX && !accepted.some(isUnderWay);
  // The handler has also begun `atMostOnce` work of its own, which no call records.
  const hasUnrecordedWork = Boolean(state.began);
  return mayCrashWorkers || hasUnrecordedWork ? undefined : { task, state, accepted };
}

/** A call also counts as lost while its node is late from a reboot, but may then still succeed. */
function isLostForGood(call: Acceptance): boolean {
  return call.record.end?.is === "lost" && !hasLeftNodeDown(call);
}

/** The worker that adopts a task. */
interface AdoptingWorker {
  readonly worker: string;
  /** The condition that the worker is still registered. */
  readonly alive: Guard;
  /** The number of its next batch. The batch's in-flight list shows the task if the worker dies. */
  readonly hand: number;
  readonly at: number;
}

/** Builds the part that adopts a task. Once that is applied, pass its revision to `attempt`. */
export function buildAdoption(
  { task, state: before, accepted }: AdoptableTask,
  { worker, alive, hand: batch, at }: AdoptingWorker,
): { readonly part: Part; attempt(fence: Revision): Attempt } {
  const { id, spec, cancel } = task;
  const hasMethodEnded = !accepted.some(isUnderWay);
  const state = toRunning(before, at, {
    worker,
    hand: batch,
    // Only the lost worker knew whether the attempt wrote a log, so this assumes that it did.
    logged: 1,
    ...(accepted[0] && { agent: accepted[0].agent }),
    ...(hasMethodEnded && { adopted: (before.adopted ?? 0) + 1 }),
  });
  const position = positionOf(spec, state);
  const [stateKey, cancelKey] = [taskKey(id, "state"), taskKey(id, "cancel")];
  const format = formatOf(spec, state);
  const inFlightList = format.encode({ queues: { [position.queue]: [id] } });
  // A pending request to cancel the task is passed on to the new worker.
  const cancelWrites = cancel && [
    put(cancelKey, encodeRecord(cancel)),
    put(signalKey(worker, id), encodeRecord({ kind: "cancel" })),
  ];
  const part: Part = {
    guards: [alive, stateAsRead(task), cancel ? keyPresent(cancelKey) : keyAbsent(cancelKey)],
    writes: [
      put(stateKey, encodeState(spec, state)),
      put(inFlightKey(worker, batch), inFlightList),
      ...permitsIn(state).map((key) => put(key, format.encodePermit({ id, worker }))),
      ...(cancelWrites ?? []),
    ],
    witness: stateKey,
  };
  const ready = { ...spec, ...countsOf(state), spec };
  const bytes = encodeRecord(spec).byteLength;
  return { part, attempt: (fence) => ({ id, fence, state, ready, position, bytes, accepted }) };
}
