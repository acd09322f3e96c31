/**
 * The checks of the diagnosis (`etask doctor` and alerts) that concern workers: none is running,
 * handlers hang, an event loop is blocked, or a worker has died. One more check finds a queue or a
 * task type that has been paused for very long.
 */

import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { ageText } from "../base/time/duration.ts";
import type { QueueLoad } from "../broker/queues/queue-view.ts";
import { listLostWorkers } from "../broker/queues/worker-view.ts";
import { CHANGES, type ReadOnlyCommand, template } from "../broker/why/changes.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import type { HeldWork } from "../broker/why/why-queue.ts";
import { resumeRemedy } from "../broker/why/why-waiting.ts";
import { BLOCKED_RANGE } from "../task/keys/diagnosis-keys.ts";
import { locationText } from "../task/keys/worker-name.ts";
import type { LiveWorker } from "../task/read/live-workers.ts";
import { readNamed } from "../task/read/task-reader.ts";
import { decodeBlocked } from "../task/records/process-records.ts";
import {
  type AdviceFields,
  advise,
  type CheckContext,
  type Finding,
  INTERNAL,
  LATELY_MS,
  ok,
  warning,
} from "./finding.ts";
import { ownWorkerAdvice } from "./worker-advice.ts";

const LONG_PAUSE_MS = 86_400_000;

/** Counts the workers, and reports those whose handlers do not stop. */
export function workerFinding(
  workers: readonly LiveWorker[],
  ofTasks: readonly Finding[] = [],
): Finding {
  const working = workers.filter(({ concurrency }) => concurrency > 0);
  if (working.length === 0)
    return warning("workers-missing", "no worker is running", startAdvice(ofTasks));
  const stuck = working.filter(({ hanging = 0 }) => hanging > 0).map(locationText);
  if (stuck.length > 0) {
    const text = "handlers are still running after their attempts ended, and hold worker slots on";
    const advice = OPERATING_STEPS.restartWorkers();
    return warning("handlers-hanging", `${text} ${firstFew(stuck, 5)}`, advice);
  }
  const hosts = new Set(working.map(({ host }) => host)).size;
  return ok("workers", `${counted(working.length, "live worker")} on ${counted(hosts, "host")}`);
}

/** Only tasks that wait for a worker show which kind of worker is missing. */
function startAdvice(ofTasks: readonly Finding[]): AdviceFields {
  if (ofTasks.some(({ reason }) => reason?.needsOwnWorker)) return ownWorkerAdvice();
  const isKnown = ofTasks.some(({ code }) => code === "no-worker");
  const step = isKnown ? OPERATING_STEPS.startWorker : OPERATING_STEPS.startEitherWorker;
  return advise(step(), template("etask worker --app FILE"));
}

/** Reports workers that keep their leases and tasks although their event loops are blocked. */
export async function checkBlockedWorkers(
  { store, now }: CheckContext,
  { workers, running }: HeldWork,
): Promise<Finding[]> {
  const blocked = await readNamed(store, BLOCKED_RANGE, decodeBlocked);
  return workers.flatMap((worker) => {
    const at = blocked.get(worker.id)?.at;
    if (at === undefined) return [];
    const ids = running.tasks.filter((task) => task.worker === worker.id).map(({ id }) => id);
    const location = locationText(worker);
    const held = ids.length > 0 ? `, and holds these: ${firstFew(ids, 3)}` : "";
    const statement = {
      headline: `the event loop of worker ${location} has been blocked for ${ageText(now - at)}`,
      details: [`It takes no tasks${held}`, "A task with the option isolate blocks no worker"],
      subject: { kind: "worker", name: worker.id },
    } as const;
    return {
      ...warning("worker-blocked", statement, OPERATING_STEPS.killWorker()),
      key: `blocked ${worker.id}`,
      // Marks this finding as the cause of other findings about tasks that run on this worker.
      [INTERNAL]: { explains: [[`worker ${worker.id}`, "state running"]] },
      since: new Date(at),
    };
  });
}

/** Reports workers that died lately. Their tasks go on elsewhere, but somebody should know why. */
export async function checkLostWorkers({ store, now }: CheckContext): Promise<Finding[]> {
  const lost = (await listLostWorkers(store)).filter(({ at }) => now - at.getTime() < LATELY_MS);
  const [last] = lost;
  if (!last) return [];
  const count = lost.reduce((sum, each) => sum + each.count, 0);
  const [tasks, ago] = [counted(count, "task"), ageText(now - last.at.getTime())];
  const headline =
    lost.length === 1
      ? `worker ${last.name} was lost ${ago} ago with ${tasks}`
      : `${lost.length} workers were lost with ${tasks}, most recently ${last.name}, ${ago} ago`;
  const statement = { headline, subject: { kind: "worker", count: lost.length } } as const;
  // Of several tasks, any one may have nothing to do with the loss.
  const [only] = count === 1 ? last.tasks : [];
  const command: ReadOnlyCommand = only ? `etask tasks why ${only}` : "etask workers lost";
  const advice = advise(OPERATING_STEPS.checkLostWorker(), command);
  const since = (lost.at(-1) ?? last).at;
  return [{ ...warning("worker-lost", statement, advice), key: "lost", since }];
}

/** Warns of a queue that has been paused for a day or more although no task waits in it yet. */
export function forgottenPause({ queue, paused, waiting }: QueueLoad, now: number): Finding[] {
  if (!paused || waiting > 0 || now - paused.at.getTime() < LONG_PAUSE_MS) return [];
  const headline = `queue ${queue} has been paused for ${ageText(now - paused.at.getTime())}`;
  const advice = advise(undefined, resumeRemedy(queue, paused.by));
  const subject = { kind: "queue", name: queue } as const;
  const finding = warning("pause-forgotten", { headline, subject }, advice);
  return [{ ...finding, key: `paused ${queue}`, since: paused.at, queue }];
}

/** Likewise for task types. `ofTasks` are the findings about waiting tasks. */
export function forgottenTypePauses(
  { pausedTypes }: HeldWork,
  ofTasks: readonly Finding[],
  now: number,
): Finding[] {
  const reported = ofTasks.filter(({ code }) => code === "type-paused");
  return [...pausedTypes.pauses].flatMap(([name, { at }]) => {
    const isReported = reported.some(({ reason }) => reason?.subject?.name === name);
    if (isReported || now - at < LONG_PAUSE_MS) return [];
    const headline = `task type ${name} has been paused for ${ageText(now - at)}`;
    const advice = advise(undefined, CHANGES.resumeType(name));
    const finding = warning(
      "pause-forgotten",
      { headline, subject: { kind: "type", name } },
      advice,
    );
    return { ...finding, key: `paused type ${name}`, since: new Date(at) };
  });
}
