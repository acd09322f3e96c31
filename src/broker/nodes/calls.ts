/**
 * Lists the calls that are running on nodes, for `app.agents`, the dashboard and diagnosis. A call
 * is one run of an agent's method for a task. The list is merged from three sources:
 *
 * - Recorded calls. Normally an agent stores an `Acceptance` record before it begins a method.
 * - Unrecorded calls, which are found by reading the progress records of the running tasks.
 * - Calls that were declared lost although their methods still run. The agent lists them in its own
 *   record, as `strays`.
 */
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { agentKey, taskKey } from "../../task/keys/keyspace.ts";
import { type Acceptance, isUnderWay, listAcceptances } from "../../task/nodes/acceptances.ts";
import { type AgentRecord, agentIn, readRestart } from "../../task/read/live-agents.ts";
import { listInFlightIds, RUNNING_READS_MAX } from "../../task/read/running-view.ts";
import { agentRunning } from "../../task/read/task-agent.ts";
import { readOr, readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import type { TaskState } from "../../task/records/state.ts";

/** A method that has started on a node, and has not ended as far as the store knows. */
export interface NodeCall {
  /** The id of its task. */
  readonly id: string;
  /** The name and the state of its task; `undefined` if that has been removed. */
  readonly name: string | undefined;
  readonly state: TaskState | undefined;
  /**
   * `waiting`: the method will end the agent, and waits for the other calls. `rebooting`: it has
   * announced that end. `abandoned`: its attempt has timed out, was cancelled or was lost, but the
   * method has not stopped.
   */
  readonly status: "running" | "waiting" | "rebooting" | "abandoned";
  readonly startedAt: Date;
}

/** The calls that an agent has recorded, the oldest first. */
export async function readRecordedCalls(store: Store, agent: string): Promise<NodeCall[]> {
  const accepted = (await listAcceptances(store, agent)).filter(isUnderWay);
  accepted.sort((a, b) => a.revision - b.revision);
  return readBounded(store, accepted, async (each, store) =>
    recordedCall(store, each, await readTask(store, each.id)),
  );
}

/** Describes a recorded call that is under way. `task` is `undefined` if it has been removed. */
export async function recordedCall(
  store: Store,
  { agent, id, record }: Acceptance,
  task: StoredTask | undefined,
): Promise<NodeCall> {
  const state = task && currentState(task.spec, task.state).state;
  const call = { id, name: task?.spec.name, state, startedAt: new Date(record.at) };
  const restart = await readRestart(store, agent, id);
  // A method that reboots its node stores a restart record. `edition` identifies the task's run.
  if (restart?.edition === record.edition) return { ...call, status: "rebooting" };
  return { ...call, status: state === "running" ? "running" : "abandoned" };
}

/** The recorded and unrecorded calls of a node. Reads all running tasks for the latter. */
export async function readNodeCalls(store: Store, agent: string): Promise<NodeCall[]> {
  const recorded = await readRecordedCalls(store, agent);
  // `listInFlightIds` returns the ids of all tasks that workers may be running.
  const running = new Set(await listInFlightIds(store));
  for (const { id } of await listAcceptances(store)) running.delete(id);
  for (const { id } of recorded) running.delete(id);
  const others = (await readUnrecordedCalls(store, [...running]))
    .filter((call) => call.agent === agent)
    .map(({ id, name, at }): NodeCall => {
      return { id, name, state: "running", status: "running", startedAt: new Date(at) };
    });
  return [...recorded, ...others];
}

/** The calls that these running tasks are making, according to the tasks' own records. */
async function readUnrecordedCalls(store: Store, ids: readonly string[]) {
  const calls = await readBounded(store, ids, async (id, store) => {
    // Most tasks call no node and may have large inputs, so the progress record is read first.
    const progress = await store.get(taskKey(id, "progress"));
    const task = progress && readOr(progress, decodeProgress)?.agent && (await readTask(store, id));
    const agent = task && agentRunning(task);
    if (!agent || !task.state) return [];
    return [{ agent, id, name: task.spec.name, at: task.state.takenAt ?? task.state.at }];
  });
  return calls.flat();
}

/** Adds the calls that were declared lost but still run. They hold no permits of limits. */
export async function withLostCalls(
  store: Store,
  agent: string,
  calls: readonly NodeCall[],
): Promise<NodeCall[]> {
  const entry = await store.get(agentKey(agent));
  const live = entry && agentIn(entry);
  if (!live?.strays?.length) return [...calls];
  const lostCalls = lostCallsOf(agent, live, await listAcceptances(store, agent));
  const missing = lostCalls.filter(({ id }) => !calls.some((call) => call.id === id));
  const others = await readBounded(store, missing, async ({ id, at }, store): Promise<NodeCall> => {
    const task = await readTask(store, id);
    const state = task && currentState(task.spec, task.state).state;
    return { id, name: task?.spec.name, state, status: "abandoned", startedAt: new Date(at) };
  });
  return [...others, ...calls];
}

/** The ids of the tasks whose methods wait for other calls before they end the agent. */
export async function readWaitingReboots(store: Store, agent: string): Promise<readonly string[]> {
  const entry = await store.get(agentKey(agent));
  return (entry && agentIn(entry))?.waitingReboots ?? [];
}

/** The calls for which the method of task `id` waits before it ends its agent, if it does. */
export async function readAwaitedCalls(
  store: Store,
  agent: string | undefined,
  id: string,
): Promise<NodeCall[]> {
  if (agent === undefined) return [];
  const waitingReboots = await readWaitingReboots(store, agent);
  if (!waitingReboots.includes(id)) return [];
  const calls = await withLostCalls(store, agent, await readNodeCalls(store, agent));
  return calls.filter((call) => call.status !== "rebooting" && !waitingReboots.includes(call.id));
}

/** The summary of a call: its node, its task, and when it began. */
export interface CallOfNode {
  readonly agent: string;
  readonly id: string;
  readonly at: number;
}

/**
 * The calls of all nodes, by node and the oldest first. `live` has the records of the live agents.
 * The result is not `complete` if too many tasks are running to check them all.
 */
export async function readCallsOfNodes(
  store: Store,
  live: ReadonlyMap<string, AgentRecord>,
): Promise<{ readonly calls: ReadonlyMap<string, CallOfNode[]>; readonly complete: boolean }> {
  const [accepted, held] = await Promise.all([listAcceptances(store), listInFlightIds(store)]);
  const recorded = accepted
    .filter(isUnderWay)
    .map(({ agent, id, record }) => ({ agent, id, at: record.at }));
  const running = new Set(held);
  for (const { id } of recorded) running.delete(id);
  const unrecorded = await readUnrecordedCalls(store, [...running].slice(0, RUNNING_READS_MAX));
  const others = unrecorded.map(({ agent, id, at }) => ({ agent, id, at }));
  const lostCalls = [...live].flatMap(([agent, record]) => lostCallsOf(agent, record, accepted));
  const all = [...recorded, ...others, ...lostCalls].sort((a, b) => a.at - b.at);
  return {
    calls: Map.groupBy(all, ({ agent }) => agent),
    complete: running.size <= RUNNING_READS_MAX,
  };
}

/** The calls that an agent says it still runs, although their records have ended or are gone. */
function lostCallsOf(
  agent: string,
  { strays = [], startedAt }: AgentRecord,
  accepted: readonly Acceptance[],
): CallOfNode[] {
  return strays.flatMap((id) => {
    const call = accepted.find((each) => each.agent === agent && each.id === id);
    return call && isUnderWay(call) ? [] : [{ agent, id, at: call?.record.at ?? startedAt }];
  });
}
