/**
 * Implements `app.agents.forget`, which removes a retired node, so that the next machine of the
 * same name gets none of its work.
 *
 * 1. It writes the key `forgotten/{name}`, provided that the node has no live agent.
 * 2. It cancels the node's unfinished tasks, and ends its open calls.
 * 3. It deletes the node's record and its drain. This comes last, so if the caller dies, repeating
 *    the call does the rest.
 *
 * Step 2 misses tasks whose records do not name their agent, such as those that were enqueued
 * without their definition. The worker that computes the agent of such a task cancels the task if
 * it is older than `forgotten/{name}` ({@link cancelForForgottenNode}). The commit that makes such
 * a task wait for its agent is guarded by that key too.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { requireBoolean, requireKnownKeys } from "../../base/values/options.ts";
import { del, keyAbsent, keyUnchanged, put } from "../../store/part.ts";
import type { PartResult, Revision, Store } from "../../store/store.ts";
import { agentKey, awayKey } from "../../task/keys/keyspace.ts";
import { drainKey, forgottenNodeKey, nodeKey, unreachableKey } from "../../task/keys/node-keys.ts";
import { isOfEdition, listAcceptances } from "../../task/nodes/acceptances.ts";
import { actOnMany, type ManyReport } from "../../task/query/act-on-many.ts";
import { selectionOf } from "../../task/query/filter.ts";
import { listRestarts } from "../../task/read/live-agents.ts";
import { agentOfTask } from "../../task/read/task-agent.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { editionOf } from "../../task/records/current.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { cancelTask, whoAndWhy } from "../moves/cancel.ts";
import { releaseNode } from "../moves/release-node.ts";
import { requireNode } from "./list.ts";

/** Options of `app.agents.forget`. */
export interface ForgetNodeOptions {
  /** Leave its tasks waiting for the next node of this name. Default false: cancel them. */
  readonly keepTasks?: boolean | undefined;
  /** Recorded as the author of the cancellations. */
  readonly by?: string | undefined;
}

/** What `app.agents.forget` has done with the node's unfinished tasks. */
export interface ForgetNodeReport {
  readonly cancelled: number;
  /** How many are left for the next node of this name. */
  readonly kept: number;
  /** The first 1,000 that were cancelled, or with `keepTasks` kept. */
  readonly ids: readonly string[];
}

/** Removes a node that is off from the list of nodes, with its drain, and cancels its tasks. */
export async function forgetNode(
  store: Store,
  clock: Clock,
  name: string,
  options: ForgetNodeOptions = {},
): Promise<ForgetNodeReport> {
  requireKnownKeys("agents.forget", options, ["keepTasks", "by"]);
  const keepTasks = requireBoolean("keepTasks", options.keepTasks ?? false);
  const author = whoAndWhy(options);
  await requireNode(store, name);
  const markers = keepTasks ? [] : [put(forgottenNodeKey(name), encodeRecord({ at: clock.now() }))];
  const writes = [del(unreachableKey(name)), ...markers];
  const [begin] = await store.commit([{ guards: [keyAbsent(agentKey(name))], writes }]);
  if (!begin?.applied) {
    throw new InvalidOptionsError(`Node ${name} has a live agent. Stop the agent first.`);
  }
  const { done, skipped, ids } = await cancelTasksOf(store, clock, name, { keepTasks, ...author });
  await releaseNode(store, name);
  if (!(await deleteIfOffSince(store, name, begin.revision))) {
    throw new InvalidOptionsError(
      `Node ${name} came back while it was being forgotten. It stays registered, but its tasks ` +
        `may have been cancelled or failed. To see them, run: etask tasks list --node ${name}`,
    );
  }
  // With `keepTasks` the cancel was a dry run, so `done` counts the tasks that it would have hit.
  return keepTasks ? { cancelled: 0, kept: done, ids } : { cancelled: done, kept: skipped, ids };
}

/**
 * Deletes a node, unless an agent has registered there after the revision `since`. Even if that
 * agent is gone again, it may have left a call that holds permits of limits. Each registration
 * writes the node's record, so its revision shows this. Returns whether the node is gone.
 */
async function deleteIfOffSince(store: Store, name: string, since: Revision): Promise<boolean> {
  const [node, agent] = [nodeKey(name), agentKey(name)];
  const nodeRevision = (await store.get(node))?.modRevision ?? 0;
  if (nodeRevision > since) return false;
  const guards = [keyAbsent(agent), keyUnchanged(node, nodeRevision)];
  const writes = [node, awayKey(name), drainKey(name)].map(del);
  const [result] = await store.commit([{ guards, writes, otherwise: [node, agent] }]);
  const { applied, reads } = result as PartResult;
  // Another caller, or an earlier copy of this commit, may have deleted it.
  return applied || reads.every((entry) => entry === undefined);
}

/**
 * Cancels the unfinished tasks that need this node. It scans all tasks in the order of their ids,
 * because a task that moves between two indexes, such as due and ready, could be missed in both.
 */
async function cancelTasksOf(
  store: Store,
  clock: Clock,
  agent: string,
  { keepTasks = false, ...author }: ForgetNodeOptions,
): Promise<ManyReport> {
  const accepted = await listAcceptances(store, agent);
  const calls = new Map(accepted.map(({ id, record }) => [id, record]));
  const restarts = await listRestarts(store, agent);
  const needsNode = (task: StoredTask) => {
    const { id, spec, state } = task;
    if (state?.state !== "running") return agentOfTask(task) === agent;
    const call = calls.get(id);
    const isOfThisRun = call && isOfEdition(call, editionOf(spec, state));
    // A task that has chosen the node by labels goes elsewhere in its next attempt.
    if (!isOfThisRun || call.byLabels) return spec.agent === agent;
    const hasResult = call.end?.is === "result";
    // `retriedAs`: a manual retry has only taken over the call of an earlier run.
    const hasRebootedNode = !call.retriedAs && restarts.get(id)?.edition === call.edition;
    // Either of these ends the task without another attempt.
    return !hasResult && !hasRebootedNode;
  };
  const state = ["scheduled", "pending", "running"] as const;
  const reason = reasonFor(agent);
  return actOnMany(
    {
      store,
      clock,
      order: "id",
      ...selectionOf({ state }, clock.now(), needsNode),
      can: () => true,
      act: async (id, ifUnchanged) => {
        await cancelTask(store, { clock }, id, { ...ifUnchanged, ...author, reason });
        return true;
      },
    },
    { dryRun: keepTasks },
  );
}

/**
 * Called by a worker that has computed the agent of task `id`. Cancels the task if it got its
 * input, or was last retried, before a node of this name was forgotten. Otherwise returns the
 * revision of `forgotten/{name}` (0 if it is absent), by which the worker guards the task's wait.
 */
export async function cancelForForgottenNode(
  store: Store,
  clock: Clock,
  id: string,
  agent: string,
): Promise<Revision | "cancelled"> {
  const markerRevision = (await store.get(forgottenNodeKey(agent)))?.modRevision ?? 0;
  const task = markerRevision === 0 ? undefined : await readTask(store, id);
  const isOlder = task && (task.spec.requestRevision ?? task.specRevision) < markerRevision;
  if (!isOlder) return markerRevision;
  await cancelTask(store, { clock }, id, { reason: reasonFor(agent) });
  return "cancelled";
}

function reasonFor(agent: string): string {
  return `Node ${agent} was forgotten`;
}
