/** The records about nodes that agents and workers share; the keys are in `node-keys.ts`. */
import { hostname } from "node:os";
import { isEtaskError } from "../../base/errors.ts";
import { follow } from "../../coordination/follower.ts";
import { del, keyAbsent, put, type Write } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import { getSince } from "../../store/read-since.ts";
import type { Entry, Revision, Store, WatchBatch } from "../../store/store.ts";
import { acceptanceKey, expectedKey } from "../keys/call-keys.ts";
import { AWAY_RANGE, taskKey, workerKey } from "../keys/keyspace.ts";
import { DRAINS_RANGE, drainKey, NODES_RANGE, nodeKey, unreachableKey } from "../keys/node-keys.ts";
import { listRestarts } from "../read/live-agents.ts";
import { readNamed, readOr } from "../read/task-reader.ts";
import { decodeSpec } from "../records/decode.ts";
import { decodeAway, decodeDrain, decodeNode } from "../records/decode-members.ts";
import type { NodeRecord, UnreachableRecord } from "../records/member-records.ts";
import { encodeRecord } from "../records/records.ts";
import type { NodeFacts } from "./node-selector.ts";

/** A placeholder in keys that must never exist. No id or name begins with it. */
export const NOBODY = "~";
const RESTARTS_KEPT = 10;

/** A stored record of a node. */
export interface Enrolment {
  /** The agent's registration repeats it, so that a concurrent `forget` cannot lose the node. */
  readonly write: Write;
}

/**
 * Records that a node exists. The commit also tests the agent's permissions, by touching each kind
 * of key that it needs to record calls. Returns `undefined` if the store denies that. `isStart` is
 * false if the agent only registers again, after it has lost its lease.
 */
export async function enrolNode(
  store: Store,
  name: string,
  record: NodeRecord,
  isStart: boolean,
): Promise<Enrolment | undefined> {
  const reads = [taskKey(NOBODY, "state"), workerKey(`${NOBODY}${name}`)];
  const others = [
    del(acceptanceKey(name, NOBODY)),
    del(expectedKey({ callee: name, order: "", id: NOBODY })),
  ];
  try {
    const restarts = await restartsOf(store, name, isStart ? [record.at] : []);
    const write = put(nodeKey(name), encodeRecord({ ...record, restarts }));
    const writes = [write, ...others];
    const part = { guards: reads.map(keyAbsent), writes, otherwise: [drainKey(name)] };
    const [result] = await store.commit([part]);
    return result && { write };
  } catch (error) {
    if (isEtaskError(error) && error.code === "STORE_DENIED") return undefined;
    throw error;
  }
}

/** The recorded restarts of an agent, with this start unless it is the first or was announced. */
async function restartsOf(store: Store, name: string, start: readonly number[]) {
  const entry = await store.get(nodeKey(name));
  if (!entry) return undefined;
  const before = readOr(entry, decodeNode)?.restarts ?? [];
  const isAnnounced = start.length > 0 && (await listRestarts(store, name)).size > 0;
  return isAnnounced ? before : [...before, ...start].slice(-RESTARTS_KEPT);
}

/** What the nodes had when their agents last ran, also those that are off. */
export async function readKnownNodes(store: Store): Promise<Map<string, NodeFacts>> {
  const [away, known] = await Promise.all([
    readNamed(store, AWAY_RANGE, decodeAway),
    readNamed(store, NODES_RANGE, decodeNode),
  ]);
  const nodes = new Map<string, NodeFacts>(known);
  for (const [name, { labels = {}, methods }] of away) {
    // compat(api): only the Beat records the methods of an older or foreign agent.
    if (!known.get(name)?.methods && (methods || !known.has(name))) {
      nodes.set(name, { labels, methods });
    }
  }
  return nodes;
}

/** Whether a node is drained. */
export async function isDrained(store: Store, name: string): Promise<boolean> {
  return (await store.get(drainKey(name))) !== undefined;
}

/** The names of all drained nodes. */
export async function readDrainedNodes(store: Store): Promise<Set<string>> {
  return new Set((await readNamed(store, DRAINS_RANGE, decodeDrain)).keys());
}

/** Whether a task has `whileDrained`. `since`: the revision in a worker's call, if any. */
export async function runsWhileDrained(
  store: Store,
  id: string,
  since: Revision = 0,
): Promise<boolean> {
  const entry = await getSince(store, taskKey(id, "spec"), since);
  return entry !== undefined && readOr(entry, decodeSpec)?.whileDrained === 1;
}

/** Calls `onChange` with whether a node is drained, now and on each change, until aborted. */
export function followDrain(
  store: Store,
  name: string,
  onChange: (isDrained: boolean) => void,
  signal: AbortSignal,
): Promise<void> {
  const sink = {
    reset: (entries: readonly Entry[]) => onChange(entries.length > 0),
    apply: ({ events }: WatchBatch) => {
      for (const { type } of events) onChange(type === "put");
    },
  };
  return follow(store, keyRange(drainKey(name)), sink, signal);
}

/** Records that this worker cannot reach an agent. The Beat deletes that unless it is repeated. */
export async function noteUnreachable(
  store: Store,
  name: string,
  facts: Omit<UnreachableRecord, "from">,
): Promise<void> {
  const record = encodeRecord({ ...facts, from: hostname() });
  await store.commit([{ guards: [], writes: [put(unreachableKey(name), record)] }]);
}

/** Whether the text of a connection's error says that a certificate is outside its validity. */
export function isExpiredCertificate(error: string): boolean {
  return /certificate (has expired|expired|is not yet valid)|CERT_HAS_EXPIRED/i.test(error);
}
