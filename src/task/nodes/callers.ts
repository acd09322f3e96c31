/** How an agent finds out whether a caller is a worker of its own store, and holds its task. */
import { del, keyAbsent, keyPresent } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { acceptanceKey } from "../keys/call-keys.ts";
import { taskKey } from "../keys/keyspace.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeState } from "../records/decode.ts";
import { NOBODY } from "./nodes.ts";

/** An attempt as its call describes it. Only a call that is to be recorded names its worker. */
interface Caller {
  readonly task: string;
  readonly fence: Revision;
  readonly worker?: string;
}

/**
 * The revision of the task's state if that shows the caller as its holder, otherwise 0. Needs no
 * other permissions than recording a call.
 *
 * @throws what the store throws.
 */
export async function confirmCaller(
  store: Store,
  agent: string,
  { task, fence, worker }: Caller,
): Promise<Revision> {
  const key = taskKey(task, "state");
  // This commit is always refused, and returns the state. A read could be stale.
  const guards = [keyPresent(key), keyAbsent(key)];
  const writes = [del(acceptanceKey(agent, NOBODY))];
  const [answer] = await store.commit([{ guards, writes, otherwise: [key] }]);
  const entry = answer?.reads[0];
  const state = entry && readOr(entry, decodeState);
  if (!entry || state?.state !== "running") return 0;
  const holds = worker ? state.worker === worker : entry.modRevision >= fence;
  return holds ? entry.modRevision : 0;
}
