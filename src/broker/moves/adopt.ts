/**
 * Lets a worker "adopt" the running task of a dead worker, if an agent is executing a call for that
 * task or already has its result. Such a task is "at a node". Normally a dead worker's tasks are
 * requeued, but this one stays `running`: its attempt continues in the new worker, keeps its
 * permits of limits, and picks up the call.
 *
 * `atNode` decides from the agents' records of accepted calls (`Acceptance`) whether a task
 * qualifies. `adoption` builds the conditional transaction (`Part`) that moves it. The revision of
 * that commit is the attempt's new "fence", on which all its further writes are conditional.
 */
import { type Guard, keyAbsent, keyPresent, type Part, put } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import { inFlightKey, signalKey, taskKey } from "../../task/keys/keyspace.ts";
import { type Acceptance, decides, isDown, isUnderWay } from "../../task/nodes/acceptances.ts";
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

/** A running task without a worker, and the calls that its attempt has made. */
export interface AtNode {
  readonly task: StoredTask;
  readonly state: StateRecord;
  readonly accepted: readonly Acceptance[];
}

/** A worker that takes such tasks over. */
export interface Adopter {
  /** Whether it runs tasks like this one. */
  serves(task: AtNode): boolean;
  /** Resolves to false if the task has changed. */
  adopt(task: AtNode): Promise<boolean>;
}

/**
 * The task with its calls, if it can be adopted; otherwise `undefined`. `all` has any tasks' calls.
 */
export function atNode(
  task: StoredTask,
  state: StateRecord,
  all: readonly Acceptance[],
): AtNode | undefined {
  // Identifies the attempt: the run of the task, and how many outcomes were counted in that run.
  // `decides` tells whether a call's record belongs to it.
  const attempt = { edition: editionOf(task.spec, state), outcomes: outcomesOf(state) };
  // A call whose node is only late from a reboot (`isDown`) may still succeed.
  const isLost = (call: Acceptance) => call.record.end?.is === "lost" && !isDown(call);
  const accepted = all.filter(
    (call) => call.id === task.id && !isLost(call) && decides(call.record, attempt),
  );
  const isSuspect = (state.adopted ?? 0) >= ADOPTIONS_MAX && !accepted.some(isUnderWay);
  // With `began`, the handler has also begun `atMostOnce` work that no call records.
  return accepted.length === 0 || isSuspect || state.began ? undefined : { task, state, accepted };
}

/** The worker that adopts a task. */
export interface AdoptFacts {
  readonly worker: string;
  /** The condition that the worker is still registered. */
  readonly alive: Guard;
  /** The number for its next in-flight list, the record by which its tasks are found if it dies. */
  readonly hand: number;
  readonly at: number;
}

/** Builds the part that adopts a task. Once that is applied, pass its revision to `attempt`. */
export function adoption(
  { task, state: before, accepted }: AtNode,
  { worker, alive, hand, at }: AdoptFacts,
): { readonly part: Part; attempt(fence: Revision): Attempt } {
  const { id, spec, cancel } = task;
  // Only adoptions after the end of the remote method count towards `ADOPTIONS_MAX`.
  const adopted = accepted.some(isUnderWay) ? undefined : { adopted: (before.adopted ?? 0) + 1 };
  const agent = accepted[0] && { agent: accepted[0].agent };
  // Only the lost worker knew whether the attempt wrote a log, so this assumes that it did.
  const state = toRunning(before, at, { worker, hand, logged: 1, ...agent, ...adopted });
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
      put(inFlightKey(worker, hand), inFlightList),
      ...permitsIn(state).map((key) => put(key, format.encodePermit({ id, worker }))),
      ...(cancelWrites ?? []),
    ],
    witness: stateKey,
  };
  const ready = { ...spec, ...countsOf(state), spec };
  const bytes = encodeRecord(spec).byteLength;
  return { part, attempt: (fence) => ({ id, fence, state, ready, position, bytes, accepted }) };
}
