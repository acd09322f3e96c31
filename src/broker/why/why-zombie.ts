/** Explains a wait for a zombie: a handler that keeps running after its attempt has ended. */
import type { Store } from "../../store/store.ts";
import { permitRange } from "../../task/keys/limit-keys.ts";
import { locationText } from "../../task/keys/worker-name.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readOr, readTask } from "../../task/read/task-reader.ts";
import { decodePermit } from "../../task/records/decode-limit.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Zombie } from "../moves/zombie-markers.ts";
import { because, stalled, type WhyReason } from "./reason.ts";
import { RESTART_HITS } from "./rules.ts";

/** Why a task with `replace` waits although the tasks before it have ended. */
export async function whyZombie(store: Store, { id, root, worker }: Zombie): Promise<WhyReason> {
  const live = (await readWorkers(store)).find((each) => each.id === worker);
  const location = live ? `the worker on ${locationText(live)}` : `worker ${worker}`;
  const text =
    `It waits for the work that it replaces: the handler of task ${id} has ignored its signal, ` +
    `and is still running in ${location}`;
  // Cancelling the root covers all zombies below it, but must not hit a new run of the root.
  const target = (await hasEnded(store, root)) ? root : id;
  const reason = because("earlier-steps", text, "etask workers list");
  if (!(await hasEnded(store, target))) return reason;
  const advice =
    `If the handler does not return, restart that worker (${RESTART_HITS}). After a cancel of ` +
    `${target} with --no-undo, this task starts beside that handler, which may then write last`;
  return stalled(reason, advice);
}

/** The zombie of an ended task that keeps the only permit of a limit. */
export async function zombieWithPermit(
  store: Store,
  limit: LimitRecord,
): Promise<Zombie | undefined> {
  const [entry] = (await store.range(permitRange(limit), { limit: 1 })).entries;
  const { id, worker } = (entry && readOr(entry, decodePermit)) ?? {};
  return id && worker && (await hasEnded(store, id)) ? { id, root: id, worker } : undefined;
}

async function hasEnded(store: Store, id: string): Promise<boolean> {
  const task = await readTask(store, id);
  return !task || (task.state !== undefined && isFinal(task.state.state));
}
