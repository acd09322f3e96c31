/**
 * A health check for missing encryption keys. When the codec keeps failing for a running task, the
 * worker keeps the task in its slot, and lists it under `keyWaits` in its own record. This check
 * combines those lists into one error.
 */

import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { shellWord } from "../base/text/shell-word.ts";
import { ageText } from "../base/time/duration.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import { locationText } from "../task/keys/worker-name.ts";
import type { LiveWorker } from "../task/read/live-workers.ts";
import { readOutlines } from "../task/read/outline.ts";
import { viewOf } from "../task/read/view.ts";
import { advise, type CheckContext, error, type Finding, INTERNAL } from "./finding.ts";
import { locationTraits, type Trait } from "./traits.ts";

const READS_MAX = 20;

/** Reports the tasks that hold slots while they wait for their keys, of all workers together. */
export async function checkKeyWaits(
  { store, now, see }: CheckContext,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const workerWaits = workers
    .flatMap((worker) => (worker.keyWaits ? { ...worker.keyWaits, worker } : []))
    .sort((a, b) => a.at - b.at);
  const ids = workerWaits.flatMap(({ tasks }) => tasks).slice(0, READS_MAX);
  const read = await readOutlines(store, ids);
  const tasks = read.flatMap((task) => (task?.state?.state === "running" ? see(viewOf(task)) : []));
  if (!workerWaits[0] || !tasks[0]) return [];
  const { id, queue } = tasks[0];
  const count = workerWaits.reduce((sum, each) => sum + each.count, 0);
  const firstNames = (names: readonly string[]) => firstFew([...new Set(names)], 3);
  const tags = tasks.flatMap((task) => task.tags ?? []);
  const headline =
    `a key is missing, or its service is down: the codec has been failing for ` +
    `${ageText(now - workerWaits[0].at)} for ${counted(count, "running task")} ` +
    `(${firstNames(tasks.map(({ name }) => name))}${tags[0] ? `; tags: ${firstNames(tags)}` : ""})`;
  const effect =
    `Such tasks cannot end, and hold slots for queue ${queue} on ` +
    firstNames(workerWaits.map(({ worker }) => locationText(worker)));
  const statement = {
    headline,
    details: [effect, "The worker's log has the codec's error"],
    subject: { kind: "type", count },
  } as const;
  const advice = advise(TASK_STEPS.restoreKey(), `etask tasks why ${shellWord(id)}`);
  const explains: Trait[][] = [];
  for (const task of tasks) explains.push(locationTraits(task), [`slots of ${task.queue}`]);
  const fields = { key: "key waits", since: new Date(workerWaits[0].at), [INTERNAL]: { explains } };
  return [{ ...error("key-holds-slots", statement, advice), ...fields, task: id, queue }];
}
