/**
 * Explains for `why` a task with `unique.replace` that waits for a "zombie": a handler that keeps
 * running after its attempt has ended, because it ignores its abort signal. The new task must not
 * run beside the work that it replaces, so it waits until that handler returns.
 */

import type { Store } from "../../store/store.ts";
import { permitRange } from "../../task/keys/limit-keys.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readOr, readTask } from "../../task/read/task-reader.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { decodePermit } from "../../task/records/limit-record.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Zombie } from "../moves/zombie-markers.ts";
import { workerText } from "./limit-holders.ts";
import { because, type WhyReason, withDetails, withStep } from "./reason.ts";
import { TASK_STEPS } from "./task-steps.ts";

/** `id` is the zombie's task, and `root` is the replaced task: the same one, or an ancestor. */
export async function whyZombie(store: Store, { id, root, worker }: Zombie): Promise<WhyReason> {
  const location = workerText(worker, await readWorkers(store));
  const text =
    `It waits for the work that it replaces: the handler of task ${id} has ignored its signal, ` +
    `and is still running in ${location}`;
  // Choose the task to suggest for a cancel. Cancelling the root covers all zombies below it, but
  // if the root is running again, the cancel would hit that new run.
  const target = (await hasEnded(store, root)) ? root : id;
  const reason = because("earlier-steps", text, "etask workers list");
  if (!(await hasEnded(store, target))) return reason;
  const advised = withStep({ ...reason, stalled: true }, TASK_STEPS.restartHungWorker());
  const usage =
    `After a cancel of ${target} with --no-undo, this task starts beside that handler, which may ` +
    "then write last";
  return withDetails(advised, [], usage);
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
