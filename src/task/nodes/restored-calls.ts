/**
 * Repairs the records of an agent's calls after the store was restored from a backup.
 *
 * An agent stores a record for each call that it accepts, which keeps the method from being started
 * twice (`acceptances.ts`). A restore may lose that record while the agent still runs the call or
 * has its result. For each call that it remembers, the agent therefore asks
 * {@link readRestoredStatus} whether the restored task still needs the call's outcome. If so, the
 * call is *due*, and {@link recordAgain} writes the record again.
 */
import { keyAbsent, keyUnchanged, put } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { acceptanceKey } from "../keys/call-keys.ts";
import { taskKey } from "../keys/keyspace.ts";
import { readRecords } from "../read/task-reader.ts";
import { currentState, editionOf, outcomesOf } from "../records/current.ts";
import { encodeRecord } from "../records/records.ts";
import { isFinal } from "../records/state.ts";
import type { StateRecord } from "../records/state-record.ts";
import type { Acceptance, AcceptanceRecord } from "./acceptances.ts";

/** What the agent remembers of a call. The other fields of its record are taken from the task. */
export type KnownCall = Omit<AcceptanceRecord, "fence" | "begun">;

/** The store has the task, but not the outcome of the attempt that made the call. */
interface DueCall {
  readonly is: "due";
  readonly state: StateRecord;
  readonly stateRevision: Revision;
  /** The number of the attempt that runs or comes next. */
  readonly outcomes: number;
}

/**
 * How a call relates to its restored task.
 *
 * - `due`: the task still needs the call's outcome.
 * - `settled`: the store has the outcome of the call's attempt.
 * - `missing`: the store lacks the task, or has another run of it (`editionOf`) than the one that
 *   made the call. A workflow or schedule may create it again.
 */
export type RestoredCallStatus = DueCall | { readonly is: "settled" | "missing" };

/** Compares a call with its task. */
export async function readRestoredStatus(
  store: Store,
  id: string,
  call: KnownCall,
): Promise<RestoredCallStatus> {
  const { task, stateRevision } = await readRecords(store, id);
  if (!task) return { is: "missing" };
  const state = currentState(task.spec, task.state);
  if (editionOf(task.spec, state) !== call.edition) return { is: "missing" };
  // `outcomesOf` numbers a running attempt. For a task that waits, count the one that comes next.
  const outcomes = outcomesOf(state) + (state.state === "running" ? 0 : 1);
  if (isFinal(state.state) || outcomes > call.outcomes) return { is: "settled" };
  return { is: "due", state, stateRevision, outcomes };
}

/**
 * Writes a lost record again, for the attempt that runs or comes next. Returns `undefined` if the
 * task has changed meanwhile, or a record exists.
 *
 * It also writes nothing if the method is still running while the task waits in the store. A record
 * without an `end` implies that the task holds the permits of its limits, which a waiting task does
 * not. That record is left to the attempt which takes the call over.
 */
export async function recordAgain(
  store: Store,
  { agent, id }: Pick<Acceptance, "agent" | "id">,
  call: KnownCall,
  { state, stateRevision, outcomes }: DueCall,
): Promise<Acceptance | undefined> {
  if (state.state !== "running" && !call.end) return undefined;
  const key = acceptanceKey(agent, id);
  const record = { ...call, outcomes, fence: stateRevision, begun: (state.accepted ?? 0) + 1 };
  const guards = [keyAbsent(key), keyUnchanged(taskKey(id, "state"), stateRevision)];
  const writes = [put(key, encodeRecord(record))];
  const [result] = await store.commit([{ guards, writes, witness: key }]);
  return result?.applied ? { agent, id, record, revision: result.revision } : undefined;
}
