/** The part of `app.agents.forget` that ends a node's open calls and frees their permits. */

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
  isDown,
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
import { withOwnLimits } from "./change-spec.ts";
import { move } from "./move.ts";

/** Its code fails a running task without another attempt. */
const FORGOTTEN = { is: "lost", code: "AGENT_NOT_BACK", forgotten: true } as const;
const GONE = { is: "lost", code: "AGENT_GONE", forgotten: true } as const;

/** Does nothing once the node has a live agent. Safe to repeat. */
export async function releaseNode(store: Store, agent: string): Promise<void> {
  const end = async (call: Acceptance) => {
    const restart = await store.get(restartKey(agent, call.id));
    // A task with labels can go on elsewhere, unless it has taken this node down.
    const mayMove = call.record.byLabels && !restart && !isDown(call);
    const asRead = mayMove ? [keyAbsent(restartKey(agent, call.id))] : [];
    const guards = [keyAbsent(agentKey(agent)), ...asRead];
    const part = callEndPart(call, mayMove ? GONE : FORGOTTEN, guards);
    const writes = [...part.writes, del(restartKey(agent, call.id))];
    const [result] = await store.commit([{ ...part, writes }]);
    if (result?.applied) await disinherit(store, call.id);
  };
  const endAll = async () => {
    const calls = await listAcceptances(store, agent);
    const open = calls.filter((call) => isUnderWay(call) || isDown(call));
    if (open.length === 0 || (await store.get(agentKey(agent)))) return true;
    await mapConcurrent(open, end);
    return AGAIN;
  };
  await untilHeld(endAll, () => new StoreBusyError(`The calls of node ${agent} kept changing.`));
  await releaseHolds(store);
  await deleteRestarts(store, agent);
}

/** Deletes the entries of earlier reboots, which the agent would have deleted later. */
async function deleteRestarts(store: Store, agent: string): Promise<void> {
  for (const [id, restart] of await listRestarts(store, agent)) {
    const call = await readAcceptance(store, { agent, id });
    const { spec, state } = (await readTask(store, id)) ?? {};
    // A call without a record needs the entry until that run of its task has ended.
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

/** A retry that still waits for this node gives up the permits that it has inherited. */
async function disinherit(store: Store, id: string): Promise<void> {
  const task = await readTask(store, id);
  const state = task?.state;
  const waits = state?.state === "pending" || state?.state === "scheduled";
  if (!task?.spec.inherited || !waits || hasSteps(state) || state.kept) return;
  await store.commit([move(task, amended(state, {}), { spec: withOwnLimits(task.spec) })]);
}
