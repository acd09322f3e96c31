/** Finds nodes whose agents run but are unhealthy: attempts fail there, or the agent restarts. */
import type { Store } from "../../store/store.ts";
import { NODES_RANGE } from "../../task/keys/node-keys.ts";
import { clustersSharing, outcomeRows, sumOfTallies } from "../../task/read/failure-clusters.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { decodeNode } from "../../task/records/process-records.ts";
import type { NodeFlags } from "./judge-node.ts";
import type { NodeFailures } from "./list.ts";

/** Fewest restarts that count as a fault. Manual maintenance causes one or two. */
const RESTARTS_MIN = 3;
/** Restarts count together if they are within this time. */
const RESTARTS_MS = 900_000;
/** An agent has recovered once it has run for this long, and for twice its longest recent run. */
const STEADY_MS = 120_000;

/** Looks up by a node's name whether calls fail there, and whether its agent keeps restarting. */
export type NodeFaults = (name: string) => Pick<NodeFlags, "isFailing" | "isRestarting">;

/** An agent that keeps restarting. */
export interface RestartingAgent {
  readonly host: string;
  /** The times of its recent starts, in order. */
  readonly starts: readonly number[];
}

/** Reads both kinds of faults for all nodes, in the form that `judgeNode` takes. */
export async function readNodeFaults(store: Store, now: number): Promise<NodeFaults> {
  const [failing, restarting] = await Promise.all([
    readFailingNodes(store),
    readRestartingAgents(store, now),
  ]);
  return (name) => ({ isFailing: failing.has(name), isRestarting: restarting.has(name) });
}

/**
 * The nodes on which a task type fails far more often than on the others (the finding
 * `failures-on-node`), each with the type that fails most. The counts come from the live workers.
 */
export async function readFailingNodes(store: Store): Promise<Map<string, NodeFailures>> {
  const rowsByType = [...Map.groupBy(outcomeRows(await readWorkers(store)), ({ name }) => name)];
  const found = rowsByType.flatMap(([name, typeRows]) =>
    // Each cluster is a node (`subject`) that stands out, with its counts of outcomes (`rows`).
    clustersSharing("node", typeRows).map(({ subject, rows }) => {
      const { failed, succeeded } = sumOfTallies(rows);
      return [subject, { name, failed, attempts: failed + succeeded }] as const;
    }),
  );
  // A later entry of a Map replaces an earlier one, so the type with the most failures remains.
  return new Map(found.sort(([, a], [, b]) => a.failed - b.failed));
}

/** The agents that keep restarting, whether or not they are up right now. */
export async function readRestartingAgents(
  store: Store,
  now: number,
): Promise<Map<string, RestartingAgent>> {
  const found = new Map<string, RestartingAgent>();
  for (const [name, { host, restarts = [] }] of await readNamed(store, NODES_RANGE, decodeNode)) {
    const last = restarts.at(-1) ?? 0;
    const starts = restarts.filter((at) => Math.abs(last - at) < RESTARTS_MS);
    const uptimes = starts.slice(1).map((at, index) => at - (starts[index] ?? at));
    // The negative index selects the uptimes between the last `RESTARTS_MIN` starts.
    const steadyMs = Math.max(STEADY_MS, 2 * Math.max(...uptimes.slice(1 - RESTARTS_MIN)));
    if (starts.length >= RESTARTS_MIN && Math.abs(now - last) < steadyMs) {
      found.set(name, { host, starts });
    }
  }
  return found;
}
