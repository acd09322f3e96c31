/**
 * Finds the tasks that wait for a node, for `app.agents.get` and diagnosis.
 *
 * No single index has them all, so candidates are collected from several, and then read and sorted:
 *
 * - the node's waitlist, which has the tasks that found its agent away or full;
 * - the waitlists of tasks that choose a node by labels, if those labels select this node;
 * - its "expected" tasks, which name the agent and are pending, or were just taken by a worker;
 * - the general indexes of pending (`ready`) and scheduled (`due`) tasks, searched up to a bound.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { firstOfEach, type KeyRange, pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { CALLS_RANGE, callOrder, parseCallKey } from "../../task/keys/call-keys.ts";
import { dueRange } from "../../task/keys/keyspace.ts";
import { readyRange } from "../../task/keys/ready-keys.ts";
import { readLabelWaitlists, selects } from "../../task/nodes/node-selector.ts";
import { readKnownNodes } from "../../task/nodes/nodes.ts";
import { listLiveAgents, readExpected, readWaitlist } from "../../task/read/live-agents.ts";
import { agentOfTask } from "../../task/read/task-agent.ts";
import { readOr, readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { decodeDue, decodeReady } from "../../task/records/decode.ts";
import { positionOf } from "../../task/records/position.ts";
import type { DueRecord } from "../../task/records/records.ts";
import type { NodeView } from "./list.ts";

const SHOWN_MAX = 100;
/** Most entries of an index that are searched, and most of its tasks that are read. */
const ENTRIES_MAX = 10_000;
const READS_MAX = 500;
/** Most waitlists that are searched. */
const RANGES_MAX = 200;

/** A task that names a node or waits for its labels, and is not running. */
export interface NodeWaiter {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly priority: number;
  /** `queue`: it is ready, but waits for a worker, a limit, or the end of a pause. */
  readonly waitsFor: "node" | "queue" | "time";
  /** Set if it waits for a time. */
  readonly dueAt: Date | undefined;
}

/** The waiting tasks of a node. */
export interface NodeWaiters {
  /** At most 100, by priority and age. */
  readonly waiting: readonly NodeWaiter[];
  /** There may be more, which `app.tasks.list({ node })` finds. */
  readonly moreWaiting: boolean;
}

/** Reads the first waiting tasks of a node, at a bounded cost. */
export async function readNodeWaiters(store: Store, agent: string): Promise<NodeWaiters> {
  const [labelled, waitlist, expected, ready, due] = await Promise.all([
    readLabelled(store, agent),
    readWaitlist(store, agent, SHOWN_MAX + 1),
    readExpected(store, agent, SHOWN_MAX + 1),
    candidatesIn(store, readyRange(), decodeReady, agent),
    candidatesIn(store, dueRange(INSTANT_MS_MAX), decodeDue, agent),
  ]);
  const named = [...waitlist, ...expected].map(({ id }) => id);
  const ids = new Set([...named, ...ready.ids, ...due.ids, ...labelled]);
  // A task that waits by labels names no agent, so it is not checked against this one.
  const read = (id: string, store: Store) =>
    readWaiter(store, labelled.includes(id) ? undefined : agent, id);
  const found = (await readBounded(store, [...ids], read))
    .filter((each) => each !== undefined)
    .sort((a, b) => (a.order < b.order ? -1 : 1));
  return {
    waiting: found.slice(0, SHOWN_MAX).map(({ waiter }) => waiter),
    moreWaiting: found.length > SHOWN_MAX || ready.more || due.more,
  };
}

/** The name of the first of these nodes that a task waits for: by name, or else by labels. */
export async function firstAwaited(
  store: Store,
  nodes: readonly NodeView[],
): Promise<string | undefined> {
  if (nodes.length === 0) return undefined;
  // Reads one key of each waitlist. Its `callee` is an agent's name, or stands for a set of labels.
  const firsts = await firstOfEach(new PageReader(store), CALLS_RANGE, RANGES_MAX);
  const callees = new Set(firsts.map(({ key }) => parseCallKey(key)?.callee));
  const named = nodes.find(({ name }) => callees.has(name));
  if (named || callees.size === 0) return named?.name;
  const [{ waitlists }, known] = await Promise.all([
    readLabelWaitlists(store),
    readKnownNodes(store),
  ]);
  const isSelected = (node: NodeView) =>
    waitlists.some(({ selector }) => selects(selector, node.name, known.get(node.name) ?? node));
  return nodes.find(isSelected)?.name;
}

/** The ids of the first tasks in the waitlists whose labels select this node. */
async function readLabelled(store: Store, agent: string): Promise<string[]> {
  const { waitlists } = await readLabelWaitlists(store);
  if (waitlists.length === 0) return [];
  const node = (await listLiveAgents(store)).get(agent) ?? (await readKnownNodes(store)).get(agent);
  const own = waitlists.filter(
    // A task with `after` waits for the end of its earlier call on that node.
    ({ selector }) => selector.after === agent || (node && selects(selector, agent, node)),
  );
  const heads = await mapConcurrent(own, ({ callee }) =>
    readWaitlist(store, callee, SHOWN_MAX + 1),
  );
  const first = heads.flat().sort((a, b) => (a.order < b.order ? -1 : 1));
  return first.slice(0, SHOWN_MAX + 1).map(({ id }) => id);
}

/**
 * Reads a task, with the key (`order`) that sorts it by priority and age. Returns `undefined` if
 * the task does not wait, or if `agent` is given and the task is meant for another node.
 */
async function readWaiter(store: Store, agent: string | undefined, id: string) {
  const task = await readTask(store, id);
  if (!task || (agent !== undefined && agentOfTask(task) !== agent)) return undefined;
  const { name, queue, priority, state, dueAt } = viewOf(task);
  if (state !== "pending" && state !== "scheduled") return undefined;
  const waitsFor = state === "pending" ? "queue" : task.state?.calls ? "node" : "time";
  const ownDueAt = waitsFor === "time" ? dueAt : undefined;
  const waiter: NodeWaiter = { id, name, queue, priority, waitsFor, dueAt: ownDueAt };
  return { waiter, order: callOrder(positionOf(task.spec, task.state)) };
}

/**
 * The ids of the tasks in an index that may be meant for `agent`. Most entries have a copy of the
 * task's spec, which names the agent. An entry without one is always a candidate.
 */
async function candidatesIn(
  store: Store,
  index: KeyRange,
  decode: (bytes: Uint8Array) => Pick<DueRecord, "id" | "spec">,
  agent: string,
): Promise<{ readonly ids: readonly string[]; readonly more: boolean }> {
  const ids: string[] = [];
  let searched = 0;
  for await (const { entries, more } of pagesOf(new PageReader(store), index)) {
    for (const { id, spec } of entries.flatMap((entry) => readOr(entry, decode) ?? [])) {
      if (spec && spec.agent !== agent) continue;
      if (ids.length === READS_MAX) return { ids, more: true };
      ids.push(id);
    }
    searched += entries.length;
    if (searched >= ENTRIES_MAX) return { ids, more };
  }
  return { ids, more: false };
}
