/** `app.agents.get`: a node with its calls, its waiting tasks, and the permits taken for it. */
import { listAll } from "../../coordination/follower.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { permitRange } from "../../task/keys/limit-keys.ts";
import { listNodePermits } from "../../task/nodes/node-permits.ts";
import { readOr, readTask } from "../../task/read/task-reader.ts";
import { decodePermit } from "../../task/records/limit-record.ts";
import { type NodeCall, readNodeCalls, readWaitingReboots, withLostCalls } from "./calls.ts";
import { type NodeFailures, type NodeView, requireNode } from "./list.ts";
import { type NodeWaiters, readNodeWaiters } from "./waiting.ts";

/** A permit of a limit that is taken because of a node. */
export interface NodePermitView {
  readonly limit: string;
  /** Set if the limit counts for each key. */
  readonly key: string | undefined;
  /** The id of the task that took it. */
  readonly task: string;
  /** `call`: it is held while the method runs. `node`: until the node is back or forgotten. */
  readonly heldBy: "call" | "node";
}

/** The result of `app.agents.get`. */
export interface NodeDetails extends NodeView, NodeWaiters {
  readonly calls: readonly NodeCall[];
  readonly permits: readonly NodePermitView[];
  /** Set while it has the finding `failures-on-node`. */
  readonly failing?: NodeFailures | undefined;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown node. */
export async function readNodeDetails(store: Store, name: string): Promise<NodeDetails> {
  const node = await requireNode(store, name);
  const waiters = await readNodeWaiters(store, name);
  const calls = await readNodeCalls(store, name);
  const callPermits = await readBounded(store, calls, (call, store) => permitsOfCall(store, call));
  // These permits stay taken although their attempts have ended. `overdue` means that the node has
  // not come back from a reboot.
  const outlasting = (await listNodePermits(store, name)).map(({ limit, key, task, overdue }) => {
    return { limit, key, task, heldBy: overdue ? "node" : "call" } as const;
  });
  // The permit of a call that outlives its task is in both lists, so duplicates are dropped.
  const permits = new Map<string, NodePermitView>();
  for (const permit of [...callPermits.flat(), ...outlasting]) {
    permits.set(`${permit.limit} ${permit.task}`, permit);
  }
  const reboots = await readWaitingReboots(store, name);
  const all = (await withLostCalls(store, name, calls)).map(
    (call): NodeCall =>
      call.status === "running" && reboots.includes(call.id)
        ? { ...call, status: "waiting" }
        : call,
  );
  return { ...node, calls: all, ...waiters, permits: [...permits.values()] };
}

/**
 * The permits of a call's task, derived from the limits in its spec. A `running` limit counts while
 * the handler runs, and an `unfinished` limit from the first start until the task has ended.
 */
async function permitsOfCall(store: Store, { id, state }: NodeCall): Promise<NodePermitView[]> {
  const permits: NodePermitView[] = [];
  for (const { name, key, kind } of (await readTask(store, id))?.spec.limits ?? []) {
    // A running task may use a permit that is stored in its worker's name, so it is not looked up.
    const isHeld =
      kind === "running" ||
      (kind === "unfinished" && (state === "running" || (await hasPermit(store, id, name, key))));
    if (isHeld) permits.push({ limit: name, key: key && keyText(key), task: id, heldBy: "call" });
  }
  return permits;
}

/** Whether a stored permit of the limit `name` and this key names task `id`. */
async function hasPermit(store: Store, id: string, name: string, key = ""): Promise<boolean> {
  const { entries } = await listAll(store, permitRange({ name, key }));
  return entries.some((entry) => readOr(entry, decodePermit)?.id === id);
}
