/**
 * The step of `app.agents.forget` that ends the open calls of a node and frees their permits.
 *
 * An agent stores an `Acceptance` record for each call that it begins. While that record has no
 * end, the task's permits of limits stay taken, because the method may still run. A forgotten node
 * will never report those ends, so this file records its calls as lost.
 *
 * A method that reboots its node also stores a *restart* record, which is deleted here.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, keyAbsent } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { restartKey } from "../../task/keys/call-keys.ts";
import { agentKey } from "../../task/keys/keyspace.ts";
import {
  type Acceptance,
  acceptanceAsRead,
  callEndPart,
  hasLeftNodeDown,
  isUnderWay,
  listAcceptances,
  readAcceptance,
} from "../../task/nodes/acceptances.ts";
import { listRestarts } from "../../task/read/live-agents.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { editionOf, hasSteps } from "../../task/records/current.ts";
import { amended } from "../../task/records/next-state.ts";
import { isFinal } from "../../task/records/state.ts";
import { releaseHolds } from "../limits/held-permits.ts";
import { withoutInheritedPermits } from "./change-spec.ts";
import { move } from "./move.ts";

/** The end of a call that fails its running task without another attempt. */
const LOST_FOR_GOOD = { is: "lost", code: "AGENT_NOT_BACK", forgotten: true } as const;
/** The end of a call whose task may try again on another node. */
const LOST_MAY_MOVE = { is: "lost", code: "AGENT_GONE", forgotten: true } as const;

/** Ends the node's open calls, unless it has a live agent again. Safe to repeat. */
export async function releaseNode(store: Store, agent: string): Promise<void> {
  const endOpenCalls = async () => {
    const calls = await listAcceptances(store, agent);
    // `hasLeftNodeDown`: the call has rebooted the node, which did not come back in time.
    const open = calls.filter((call) => isUnderWay(call) || hasLeftNodeDown(call));
    if (open.length === 0 || (await store.get(agentKey(agent)))) return "done";
    await mapConcurrent(open, (call) => endCall(store, agent, call));
    return AGAIN;
  };
  const busy = `The calls of node ${agent} kept changing.`;
  await untilHeld(endOpenCalls, () => new StoreBusyError(busy));
  // Frees every permit in the store that was held for a call and is no longer needed.
  await releaseHolds(store);
  await deleteRestarts(store, agent);
}

async function endCall(store: Store, agent: string, call: Acceptance): Promise<void> {
  const restartRecordKey = restartKey(agent, call.id);
  const hasRebootedNode =
    (await store.get(restartRecordKey)) !== undefined || hasLeftNodeDown(call);
  // A task that chose its node by labels can go elsewhere.
  const mayMove = call.record.byLabels && !hasRebootedNode;
  const guards = [keyAbsent(agentKey(agent))];
  if (mayMove) guards.push(keyAbsent(restartRecordKey));
  const part = callEndPart(call, mayMove ? LOST_MAY_MOVE : LOST_FOR_GOOD, guards);
  const writes = [...part.writes, del(restartRecordKey)];
  const [result] = await store.commit([{ ...part, writes }]);
  if (result?.applied) await dropInheritedPermits(store, call.id);
}

/** Deletes the restart records that are no longer needed, as the agent would have done later. */
async function deleteRestarts(store: Store, agent: string): Promise<void> {
  for (const [id, restart] of await listRestarts(store, agent)) {
    const call = await readAcceptance(store, { agent, id });
    const { spec, state } = (await readTask(store, id)) ?? {};
    // For a call without an acceptance record, the restart record is needed until the same run
    // (`edition`) of its task has ended.
    const isNeeded = call
      ? isUnderWay(call)
      : state && !isFinal(state.state) && editionOf(spec, state) === restart?.edition;
    if (isNeeded) continue;
    const guards = [
      keyAbsent(agentKey(agent)),
      acceptanceAsRead(call ?? { agent, id, revision: 0 }),
    ];
    await store.commit([{ guards, writes: [del(restartKey(agent, id))] }]);
  }
}

/**
 * Say a task has failed while its call still holds a permit at the node. A manual retry then
 * inherits that permit, and its spec omits the limit. The permit is freed now, so a retry that is
 * still waiting gets the limit back. One that has changed meanwhile is left as it is.
 */
async function dropInheritedPermits(store: Store, id: string): Promise<void> {
  const task = await readTask(store, id);
  const state = task?.state;
  const waits = state?.state === "pending" || state?.state === "scheduled";
  if (!task?.spec.inherited || !waits || hasSteps(state) || state.kept) return;
  // The state is written again unchanged, so that the task's index entries follow the new spec.
  await store.commit([
    move(task, amended(state, {}), { spec: withoutInheritedPermits(task.spec) }),
  ]);
}
