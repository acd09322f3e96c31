/**
 * Reads and writes the records that agents and RPC tasks (`src/kinds/rpc/`) need:
 *
 * - `agent/`: the registration of each live agent.
 * - `call/`: the *waitlist* of an agent, with the tasks that wait until it is up and has a free
 *   slot. Tasks that choose their agent by labels have a waitlist for those labels.
 * - `expected/`: tasks for an agent that are still in a queue, or were just taken by a worker. The
 *   agent keeps slots for them, so that later tasks do not overtake them.
 * - `restart/`: the outcome of a call that stops its own agent, such as a reboot. The agent stores
 *   it beforehand.
 */
import { type FollowerSink, follow, listAll } from "../../coordination/follower.ts";
import { del, put, type Write } from "../../store/part.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import {
  callRange,
  expectedKey,
  expectedRange,
  parseCallKey,
  restartKey,
  restartsRange,
  taskOfRestart,
  type WaitingCall,
} from "../keys/call-keys.ts";
import { AGENTS_RANGE, LEADER_KEY } from "../keys/keyspace.ts";
import type { AgentRecord, LeaderRecord, RestartRecord } from "../records/process-records.ts";
import { decodeAgent, decodeLeader, decodeRestart } from "../records/process-records.ts";
import { encodeRecord } from "../records/records.ts";
import { readNamed, readOr } from "./task-reader.ts";

export { agentKey } from "../keys/keyspace.ts";
export type { AgentChoice } from "../keys/names.ts";
export { isIdleOrder } from "../keys/ready-keys.ts";
export type { AgentRecord, HeadroomRecord, RestartRecord } from "../records/process-records.ts";

/** Reads an agent's record; a damaged one is reported and read as `undefined`. */
export function agentIn(entry: Entry): AgentRecord | undefined {
  return readOr(entry, decodeAgent);
}

/** The value of an agent's key. */
export function encodeAgent(record: AgentRecord): Uint8Array {
  return encodeRecord(record);
}

/** Every live agent, by name. */
export function listLiveAgents(store: Store): Promise<Map<string, AgentRecord>> {
  return readNamed(store, AGENTS_RANGE, decodeAgent);
}

/** Reports all agents' keys to `sink`, and then each change. Does not keep the process alive. */
export function followAgents(store: Store, sink: FollowerSink, signal: AbortSignal): Promise<void> {
  return follow(store, AGENTS_RANGE, sink, signal, true);
}

/** The first tasks of a waitlist, in order. `callee` names an agent or a set of labels. */
export function readWaitlist(store: Store, callee: string, limit: number): Promise<WaitingCall[]> {
  return readCalls(store, callRange(callee, true), limit);
}

/** The first tasks that are on their way to an agent, in their order. */
export function readExpected(store: Store, agent: string, limit: number): Promise<WaitingCall[]> {
  return readCalls(store, expectedRange(agent), limit);
}

async function readCalls(store: Store, range: KeyRange, limit: number): Promise<WaitingCall[]> {
  const { entries } = await store.range(range, { limit });
  return entries.flatMap(({ key }) => parseCallKey(key) ?? []);
}

/**
 * Deletes the `expected/` entries of these tasks, at most 32. The tasks still run, but the agent no
 * longer keeps a slot for them.
 */
export async function forgetExpected(store: Store, calls: readonly WaitingCall[]): Promise<void> {
  if (calls.length > 0)
    await store.commit([{ guards: [], writes: calls.map(expectedKey).map(del) }]);
}

/** The record of the leading Beat; `undefined` if there is none, or the store does not answer. */
export async function readLeader(store: Store): Promise<LeaderRecord | undefined> {
  const entry = await store.get(LEADER_KEY).catch(() => undefined);
  return entry && readOr(entry, decodeLeader);
}

/** The outcomes of calls that stopped an agent, by task; damaged records are `undefined`. */
export async function listRestarts(
  store: Store,
  agent: string,
): Promise<ReadonlyMap<string, RestartRecord | undefined>> {
  const { entries } = await listAll(store, restartsRange(agent));
  return new Map(
    entries.map((entry) => [taskOfRestart(entry.key), readOr(entry, decodeRestart)] as const),
  );
}

/** The outcome of a task's call, if it stopped the agent. */
export async function readRestart(
  store: Store,
  agent: string,
  task: string,
): Promise<RestartRecord | undefined> {
  const entry = await store.get(restartKey(agent, task));
  return entry && readOr(entry, decodeRestart);
}

/** The write that records the outcome of a task's call, or with `undefined` deletes it. */
export function restartWrite(
  agent: string,
  task: string,
  record: RestartRecord | undefined,
): Write {
  const key = restartKey(agent, task);
  return record ? put(key, encodeRecord(record)) : del(key);
}
