/**
 * Distinguishes a planned reboot from a dead node. A method that reboots its node first stores a
 * restart record with a deadline. The reboot lasts until a new agent process registers there.
 */
import { listAll } from "../../coordination/follower.ts";
import type { Store } from "../../store/store.ts";
import { restartKey, restartsRange } from "../../task/keys/call-keys.ts";
import { hasLeftNodeDown, isUnderWay, listAcceptances } from "../../task/nodes/acceptances.ts";
import type { AgentRecord } from "../../task/read/live-agents.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeRestart } from "../../task/records/process-records.ts";

/** A reboot that a method has announced with `call.endsAgent`. */
export interface NodeReboot {
  /** When the node went off; until a Beat has seen that, when the call began. */
  readonly since: Date;
  /** When it must be back. */
  readonly until: Date;
  /** It did not come back in time, and counts as down. */
  readonly overdue: boolean;
}

/** Whether a node is in a reboot from which it may still come back in time. */
export function isRebooting({ reboot }: { readonly reboot: NodeReboot | undefined }): boolean {
  return reboot?.overdue === false;
}

/**
 * The reboots from which nodes are not back yet, by node; with `only`, that of one node. `live` has
 * the records of the live agents, and `away` says since when the others are off.
 *
 * A reboot is reported while the call that announced it is open and no new agent process has
 * registered, and as `overdue` if its deadline has passed and the node is still off.
 */
export async function readReboots(
  store: Store,
  live: ReadonlyMap<string, AgentRecord>,
  away: ReadonlyMap<string, { readonly since: number }>,
  only?: string,
): Promise<Map<string, NodeReboot>> {
  const { entries } = await listAll(store, restartsRange(only));
  const restarts = new Map(entries.map((entry) => [entry.key, readOr(entry, decodeRestart)]));
  const reboots = new Map<string, NodeReboot>();
  for (const call of restarts.size > 0 ? await listAcceptances(store, only) : []) {
    const { agent, id, record } = call;
    const restart = restarts.get(restartKey(agent, id));
    // The `edition` identifies a run of the task. Both records must be of the same run.
    if (restart?.edition !== record.edition) continue;
    // An `incarnation` identifies one process of the agent.
    const liveProcess = live.get(agent)?.incarnation;
    const overdue = hasLeftNodeDown(call) && liveProcess === undefined;
    const isSameProcess = liveProcess === undefined || liveProcess === record.incarnation;
    if (!overdue && !(isUnderWay(call) && isSameProcess)) continue;
    const since = (liveProcess === undefined && away.get(agent)?.since) || record.at;
    reboots.set(agent, { since: new Date(since), until: new Date(restart.by), overdue });
  }
  return reboots;
}
