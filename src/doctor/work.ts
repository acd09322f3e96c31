import { counted } from "../base/counted.ts";
import { firstFew } from "../base/first-few.ts";
import { inLanes } from "../base/lanes.ts";
import type { LiveWorker, RunningList } from "../broker/queues/work-view.ts";
import type { QueueView, Store } from "../index.ts";
import { takesFrom } from "../task/keys/names.ts";
import { readTask } from "../task/read/task-reader.ts";
import { WAITING_READS_MAX, waitingKinds } from "../worker/waiting-kinds.ts";
import { error, type Finding, ok, warning } from "./finding.ts";

const GONE_READS_MAX = 200;

/** Lists the workers, and reports queues with waiting tasks that nobody takes from. */
export function queueFindings(
  workers: readonly LiveWorker[],
  queues: readonly QueueView[],
): Finding[] {
  const working = workers.filter(({ concurrency }) => concurrency > 0);
  const waiting = queues.filter((each) => each.waiting > 0);
  const left = waiting.filter((each) => each.workers === 0);
  let first =
    working.length === 0
      ? warning("workers", "no worker is running", "Start one: etask worker --app FILE")
      : ok(
          "workers",
          `${counted(working.length, "live worker")} on ${counted(hostsOf(working), "host")}`,
        );
  const stuck = working.filter(({ hanging = 0 }) => hanging > 0);
  if (stuck.length > 0 && first.level === "ok") {
    const where = stuck.map(({ host, pid }) => `${host} (process ${pid})`);
    const text = "handlers are still running after their attempts ended, and hold worker slots on";
    first = warning("workers", `${text} ${firstFew(where, 5)}`, "Restart these workers.");
  }
  if (left.length === 0) {
    const count = waiting.reduce((sum, each) => sum + each.waiting, 0);
    return [first, ok("queues", `${counted(count, "waiting task")}, no queue without a worker`)];
  }
  const names = left.map(({ queue, waiting: count }) => `${queue} (${count} waiting)`);
  return [
    first,
    error(
      "queues",
      `no live worker for these queues: ${firstFew(names, 5)}`,
      "Start a worker with --queue for each of them.",
    ),
  ];
}

function hostsOf(workers: readonly LiveWorker[]): number {
  return new Set(workers.map(({ host }) => host)).size;
}

/** Checks that each waiting task has a kind that some worker of its queue knows. */
export async function checkKinds(
  store: Store,
  workers: readonly LiveWorker[],
  queues: readonly QueueView[],
): Promise<Finding[]> {
  // Queues without any worker have a finding of their own.
  const worked = queues.filter((each) => each.waiting > 0 && each.workers > 0);
  const unknown = (await inLanes(worked, ({ queue }) => unknownIn(store, workers, queue))).flat();
  const scope = worked.some(({ waiting }) => waiting > WAITING_READS_MAX)
    ? ` (checked the first ${WAITING_READS_MAX} tasks of each queue)`
    : "";
  if (unknown.length === 0) {
    return [ok("kinds", `no waiting task has a type unknown to its queue's workers${scope}`)];
  }
  return [
    error(
      "kinds",
      `tasks are waiting, but no live worker of their queue knows their task type: ${firstFew(unknown, 5)}${scope}`,
      "Start a worker whose app module exports these task types, or remove the tasks.",
    ),
  ];
}

async function unknownIn(
  store: Store,
  workers: readonly LiveWorker[],
  queue: string,
): Promise<string[]> {
  const known = new Set(
    workers.filter(({ queues }) => takesFrom(queues, queue)).flatMap(({ kinds }) => kinds),
  );
  const waiting = [...(await waitingKinds(store, queue))].filter(([name]) => !known.has(name));
  return waiting.map(([name, count]) => `${name} in ${queue} (${count})`);
}

/**
 * Checks that every running task has a live worker. `workers` must have been read after `running`,
 * so that a missing worker is really gone. Suspicious tasks are read again, because they may have
 * been put back meanwhile.
 */
export async function checkRunning(
  store: Store,
  { tasks, complete }: RunningList,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const live = new Set(workers.map(({ id }) => id));
  const suspects = tasks.filter(({ worker }) => !live.has(worker));
  const looked = await inLanes(
    suspects.slice(0, GONE_READS_MAX),
    async ({ id, worker, attempt }) => {
      const state = (await readTask(store, id))?.state;
      const same = state?.worker === worker && state.attempt === attempt;
      return same && state.state === "running" ? [id] : [];
    },
  );
  const left = looked.flat();
  if (left.length === 0) {
    const each = tasks.length === 0 ? "" : ", each with a live worker";
    const scope = complete ? "" : " (more are running)";
    return [ok("running", `${counted(tasks.length, "running task")}${each}${scope}`)];
  }
  const all = complete && suspects.length <= GONE_READS_MAX;
  const count = `${all ? "" : "at least "}${counted(left.length, "task")}`;
  const message = `${count} left behind by dead workers: ${firstFew(left, 3)}`;
  return workers.some(({ concurrency }) => concurrency > 0)
    ? [warning("running", message, "A live worker will take them over within seconds.")]
    : [error("running", message, "Start a worker to take them over: etask worker --app FILE")];
}
