/**
 * After a restore from a backup, an agent may run a call whose record (`acceptances.ts`) the store
 * has lost. The agent compares the call with its task, and writes the record again if it is needed.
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

/** What the agent knows of a call. The rest of its record follows from the task. */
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
 * - `settled`: the store has the outcome of the call's attempt.
 * - `missing`: the store lacks this run of the task, which a workflow or schedule may create again.
 */
export type Standing = DueCall | { readonly is: "settled" | "missing" };

/** Compares a call with its task. */
export async function readStanding(store: Store, id: string, call: KnownCall): Promise<Standing> {
  const { task, stateRevision } = await readRecords(store, id);
  if (!task) return { is: "missing" };
  const state = currentState(task.spec, task.state);
  if (editionOf(task.spec, state) !== call.edition) return { is: "missing" };
  const outcomes = outcomesOf(state) + (state.state === "running" ? 0 : 1);
  if (isFinal(state.state) || outcomes > call.outcomes) return { is: "settled" };
  return { is: "due", state, stateRevision, outcomes };
}

/**
 * Writes a lost record again, for the attempt that is due. `undefined` if the task has changed, or
 * if it waits while the method runs: an open record would claim permits that the task does not
 * have, so that is left to the attempt which takes the call over.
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
