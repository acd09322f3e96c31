/**
 * Lets an agent verify an incoming call: it checks in its own store that the caller is the worker
 * that currently runs the task.
 */
import { del, keyAbsent, keyPresent } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { acceptanceKey } from "../keys/call-keys.ts";
import { taskKey } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeState } from "../records/decode.ts";
import { NOBODY } from "./nodes.ts";

/** What a call says about the attempt that makes it. */
interface Caller {
  /** The id of the task. */
  readonly task: string;
  /** The revision at which the attempt took the task. */
  readonly fence: Revision;
  /** The id of the worker. It is sent only with calls that the agent is to record in the store. */
  readonly worker?: string;
}

/**
 * Returns the revision of the task's state record if the task is running for this caller, and
 * otherwise 0. For a caller that names no worker, it is enough that the task is running and its
 * state is at least as new as `fence`. The agent needs no permissions beyond those for recording a
 * call.
 *
 * @throws what the store throws.
 */
export async function confirmCaller(
  store: Store,
  agent: string,
  { task, fence, worker }: Caller,
): Promise<Revision> {
  const key = taskKey(task, "state");
  // A plain read could be stale, so the state is read through a commit. Its guards contradict each
  // other, so the dummy write never applies, and the store returns the key in `otherwise`.
  const guards = [keyPresent(key), keyAbsent(key)];
  const writes = [del(acceptanceKey(agent, NOBODY))];
  const [answer] = await store.commit([{ guards, writes, otherwise: [key] }]);
  const entry = answer?.reads[0];
  const state = entry && readOr(entry, decodeState);
  if (!entry || state?.state !== "running") return 0;
  const holds = worker ? state.worker === worker : entry.modRevision >= fence;
  return holds ? entry.modRevision : 0;
}
