/**
 * Implements draining and resuming a node. A drained node finishes its running calls and gets no
 * new ones, for example before maintenance.
 *
 * A drain is the key `drain/{name}`. An agent normally records a call before it begins it, in a
 * commit that requires this key to be absent. The agent also follows the key, and reports in its
 * own record that it has no `free` slots, and later that it is `drained`: its last call has ended.
 */

import { InvalidOptionsError, WaitTimeoutError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import type { Clock } from "../../base/time/clock.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { del, keyAbsent, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { agentKey } from "../../task/keys/keyspace.ts";
import { drainKey } from "../../task/keys/node-keys.ts";
import { isUnderWay, listAcceptances } from "../../task/nodes/acceptances.ts";
import { type AgentRecord, agentIn } from "../../task/read/live-agents.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { whoAndWhy } from "../moves/cancel.ts";
import { readNodeCalls, withLostCalls } from "./calls.ts";
import { requireNode } from "./list.ts";

/** How long a drain waits for the agent to confirm that it accepts no more calls. */
const CONFIRM_MS = 5_000;
const POLL_MS = 100;
const WAIT_MS_MAX = 30 * 86_400_000;

/** Options of `app.agents.drain`. */
export interface DrainNodeOptions {
  readonly reason?: string | undefined;
  readonly by?: string | undefined;
  /** Wait at most this long for the end of its calls. Default: do not wait. */
  readonly wait?: Duration | undefined;
}

/**
 * Drains a node. With `wait`, also waits until its calls have ended, and throws if they do not end
 * in time. Returns false if the node was drained already.
 */
export async function drainNode(
  store: Store,
  clock: Clock,
  name: string,
  options: DrainNodeOptions = {},
): Promise<boolean> {
  requireKnownKeys("agents.drain", options, ["reason", "by", "wait"]);
  const record = encodeRecord({ at: clock.now(), ...whoAndWhy(options) });
  const waitMs =
    options.wait === undefined ? undefined : durationMs("wait", options.wait, 0, WAIT_MS_MAX);
  if (!(await requireNode(store, name)).recordsCalls) {
    throw new InvalidOptionsError(
      `Agent ${name} cannot be drained: its etask version is too old, or its store role ` +
        "lacks access to the required keys. Upgrade it, or stop it instead.",
    );
  }
  const key = drainKey(name);
  const [result] = await store.commit([
    { guards: [keyAbsent(key)], writes: [put(key, record)], witness: key },
  ]);
  // The key blocks only recorded calls. For the others, the agent must have seen the drain.
  await pollUntil(clock, CONFIRM_MS, async () => !(await readAgent(store, name))?.free);
  const isDone = () => hasNoCalls(store, name);
  if (waitMs === undefined || (await pollUntil(clock, waitMs, isDone))) {
    return result?.applied === true;
  }
  const calls = await withLostCalls(store, name, await readNodeCalls(store, name));
  const ids = calls.map(({ id }) => id);
  const which = ids.length > 0 ? ` (${firstFew(ids)})` : "";
  throw new WaitTimeoutError(
    `Node ${name} still has running calls after ${waitMs} ms${which}; it stays drained. ` +
      `To see them, run: etask agents get ${name}`,
  );
}

/**
 * Whether all calls of a drained node have ended. An agent that has lost its lease goes on with its
 * calls, so if its record is missing, the running tasks are checked as well.
 */
async function hasNoCalls(store: Store, name: string): Promise<boolean> {
  const agent = await readAgent(store, name);
  if (agent && !agent.drained) return false;
  if ((await listAcceptances(store, name)).some(isUnderWay)) return false;
  return agent !== undefined || (await readNodeCalls(store, name)).length === 0;
}

async function readAgent(store: Store, name: string): Promise<AgentRecord | undefined> {
  const entry = await store.get(agentKey(name));
  return entry && agentIn(entry);
}

async function pollUntil(
  clock: Clock,
  ms: number,
  check: () => Promise<boolean>,
): Promise<boolean> {
  for (const until = clock.monotonic() + ms; ; await clock.sleep(POLL_MS)) {
    if (await check()) return true;
    if (clock.monotonic() >= until) return false;
  }
}

/** Lets a drained node get calls again. Returns false if it was not drained. */
export async function resumeNode(store: Store, name: string): Promise<boolean> {
  if (!(await requireNode(store, name)).drain) return false;
  await store.commit([{ guards: [], writes: [del(drainKey(name))] }]);
  return true;
}
