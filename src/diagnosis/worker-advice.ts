/**
 * The next step for tasks that no worker can run. It names the release if that is known: where each
 * release has its own queue, a worker with the present code would replay older workflows.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { template } from "../broker/why/changes.ts";
import { OPERATING_STEPS, type QueueRelease } from "../broker/why/operating-steps.ts";
import type { HeldWork } from "../broker/why/why-queue.ts";
import type { Store } from "../store/store.ts";
import { workersOf } from "../task/read/missing-worker.ts";
import { readOutline } from "../task/read/outline.ts";
import { type ReleaseChange, readReleases } from "../task/read/releases.ts";
import { type AdviceFields, advise, type Finding } from "./finding.ts";

/** Most queues whose releases one finding names. */
const QUEUES_MAX = 10;

/** A queue without a worker, and one of its tasks. */
interface UnservedQueue {
  readonly queue: string;
  readonly task: string;
  readonly needsOwnWorker?: true | undefined;
}

/** Gives the findings about tasks without a worker their next step. */
export async function withWorkerAdvice(
  store: Store,
  work: HeldWork,
  findings: readonly Finding[],
): Promise<Finding[]> {
  let changes: Promise<ReleaseChange[]> | undefined;
  return mapConcurrent(findings, async (finding) => {
    if (finding.reason?.needsOwnWorker) return { ...finding, ...ownWorkerAdvice() };
    const all = unservedQueuesOf(finding, work);
    const unserved = all.filter(({ needsOwnWorker }) => !needsOwnWorker);
    if (!unserved[0]) return withUsualStep(finding);
    changes ??= readReleases(store);
    const known = await lastReleases(store, unserved.slice(0, QUEUES_MAX), await changes);
    const own = all.flatMap(({ queue, needsOwnWorker }) => (needsOwnWorker ? queue : []));
    if (known.length === 0 && own.length === 0) return withUsualStep(finding);
    // One worker for several queues would give all of them the same code.
    const queue = unserved.length === 1 ? unserved[0].queue : "QUEUE";
    const worker = template(`etask worker --app FILE --queue ${queue}`);
    const step =
      own.length === 0
        ? OPERATING_STEPS.startLastRelease(known)
        : OPERATING_STEPS.startBothWorkers(own, known);
    return { ...finding, ...advise(step, worker) };
  });
}

/** The advice for tasks that only the application's own worker can run. */
export function ownWorkerAdvice(): AdviceFields {
  return advise(OPERATING_STEPS.startOwnWorker(), "etask workers list");
}

function withUsualStep(finding: Finding): Finding {
  const { code, reason } = finding;
  if (!reason || (code !== "no-worker" && code !== "unknown-kind")) return finding;
  const step = code === "no-worker" ? OPERATING_STEPS.startWorker : OPERATING_STEPS.deployTaskType;
  return { ...finding, ...advise(step(), reason) };
}

function unservedQueuesOf({ code, queue, task }: Finding, work: HeldWork): UnservedQueue[] {
  if (code === "cannot-resume" && queue !== undefined && task !== undefined)
    return workersOf(work.workers, queue).length === 0 ? [{ queue, task }] : [];
  if (code !== "no-worker") return [];
  // One finding stands for all queues whose ready tasks have no worker.
  return work.queues.flatMap(({ queue, held }) => {
    const waiting = held.find(({ reason }) => reason.code === "no-worker");
    if (!waiting) return [];
    return [{ queue, task: waiting.first, needsOwnWorker: waiting.reason.needsOwnWorker }];
  });
}

async function lastReleases(
  store: Store,
  unserved: readonly UnservedQueue[],
  changes: readonly ReleaseChange[],
): Promise<QueueRelease[]> {
  const found = await mapConcurrent(unserved, async ({ queue, task }) => {
    const ofTask = (await readOutline(store, task))?.state?.release;
    // The task may not have run yet, or a later release may have taken over its queue.
    const latest = changes.findLast(
      (each) => each.release === ofTask || each.queues.includes(queue),
    );
    const release = latest?.release ?? ofTask;
    return release === undefined ? [] : [{ queue, release }];
  });
  return found.flat();
}
