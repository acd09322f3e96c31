/**
 * Runs the health checks of workers, tasks, nodes and schedules, for the dashboard's overview,
 * `etask doctor` and the Beat's log. Each check lives in its own file, and returns findings.
 * `checkWork` collects them, and `firstFindings` shortens each long list.
 */

import { isEtaskError } from "../base/errors.ts";
import { counted } from "../base/text/counted.ts";
import { sentencesOf } from "../base/text/sentences.ts";
import type { Clock } from "../base/time/clock.ts";
import { listNodes } from "../broker/nodes/list.ts";
import type { AdvisedStep } from "../broker/why/advised-step.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import type { RedactTask } from "../broker/why/reason.ts";
import { type HeldWork, viewHeldWork } from "../broker/why/why-queue.ts";
import type { Store } from "../store/store.ts";
import type { TimesByType } from "../task/read/usual-times.ts";
import { checkAbandonedCalls } from "./abandoned-calls.ts";
import { checkBeat } from "./beat.ts";
import { withCauses } from "./causes.ts";
import { clockFindings } from "./clocks.ts";
import { checkClusters } from "./clusters.ts";
import { checkDefinitions } from "./definitions.ts";
import { advise, error, type Finding, firstFindings, ok } from "./finding.ts";
import { checkKeyWaits } from "./key-waits.ts";
import { checkLasting } from "./lasting.ts";
import { checkLostWrites } from "./lost-writes.ts";
import { withNodeOutages } from "./node-outages.ts";
import { checkDownNodes, checkNodes } from "./nodes.ts";
import { checkOutdatedWorkers } from "./outdated-workers.ts";
import { refusalFindings } from "./postgres.ts";
import { checkStuckRequests } from "./requests.ts";
import { checkRestarts } from "./restarts.ts";
import { checkSchedules } from "./schedules.ts";
import { checkServers, withoutEffectsOfNoWrites } from "./servers.ts";
import { checkUnreadSignals } from "./signals.ts";
import { checkSqlCalls } from "./sql-calls.ts";
import { checkTasks } from "./tasks.ts";
import { withWorkerAdvice } from "./worker-advice.ts";
import {
  checkBlockedWorkers,
  checkLostWorkers,
  forgottenPause,
  forgottenTypePauses,
  workerFinding,
} from "./workers.ts";

/** Options of {@link checkWork}. */
export interface DiagnoseOptions {
  /** Reduces a task to what the reader may see. Default: everything. */
  readonly see?: RedactTask;
  /** The queues and workers, if the caller has just read them. */
  readonly work?: HeldWork;
  /** The statistics of the task types, likewise. */
  readonly times?: TimesByType;
  /** The time to judge by, if several diagnoses share their reads. Default: now. */
  readonly at?: number;
}

/** Awaits `checks`. If the store is unavailable, returns a finding about the outage instead. */
export async function orOutage(
  store: Store,
  clock: Clock,
  checks: Promise<Finding[]>,
): Promise<Finding[]> {
  try {
    return await checks;
  } catch (thrown) {
    if (!isEtaskError(thrown) || thrown.code !== "STORE_UNAVAILABLE") throw thrown;
    return outageFindings(store, clock, thrown);
  }
}

/** The finding for a failed store call. It names the cause if the store's servers report one. */
export async function outageFindings(
  store: Store,
  clock: Clock,
  thrown: Error,
): Promise<Finding[]> {
  const isCause = ({ level, code }: Finding) => level === "error" && code !== "postgres-setup";
  const cause = [...refusalFindings(thrown), ...(await checkServers(store, clock))].find(isCause);
  return [{ ...(cause ?? storeErrorFinding(thrown)), key: "store" }];
}

function storeErrorFinding(thrown: Error): Finding {
  const [headline, ...rest] = sentencesOf(thrown.message);
  // `whileAvailable` wraps the driver's error, and quotes it after its own first sentence.
  const cause = isEtaskError(thrown.cause) ? rest.shift() : undefined;
  const statement = { headline, ...(cause && { cause }), details: rest };
  return error("store-unavailable", statement, advise(stepAfter(thrown), "etask doctor"));
}

/** A store that has refused a call has answered it, so its servers and the network work. */
function stepAfter(thrown: Error): AdvisedStep | undefined {
  const code = isEtaskError(thrown) ? thrown.code : undefined;
  if (code === "STORE_DENIED") return OPERATING_STEPS.restoreAccess();
  return code === "STORE_UNAVAILABLE" ? OPERATING_STEPS.checkStore() : undefined;
}

/** Leaves out the findings that are ok, puts errors first, and sets keys and causes. */
export function problemsIn(findings: readonly Finding[]): Finding[] {
  const problems = withoutEffectsOfNoWrites(findings).filter(({ level }) => level !== "ok");
  return errorsFirst(withCauses(problems));
}

function errorsFirst(findings: readonly Finding[]): Finding[] {
  return findings.toSorted((a, b) => Number(b.level === "error") - Number(a.level === "error"));
}

/**
 * Checks workers, tasks, agents, schedules and clocks, in the order in which they are shown. A new
 * check goes into `problems` if its findings must hide an `ok` of the same check, else `statuses`.
 */
export async function checkWork(
  store: Store,
  now: () => number,
  { see = (task) => task, work: callersWork, times, at = now() }: DiagnoseOptions = {},
): Promise<Finding[]> {
  const context = { store, now: at, see, times };
  // Run concurrently, so that the store's driver can combine their reads.
  const [work, schedules, lostWorkers, nodes, beat, signals, sqlCalls, requests] =
    await Promise.all([
      callersWork ?? viewHeldWork(store, context.now),
      checkSchedules(context),
      checkLostWorkers(context),
      listNodes(store),
      checkBeat(store, now),
      checkUnreadSignals(context),
      checkSqlCalls(context),
      checkStuckRequests(context),
    ]);
  const { workers, running, queues } = work;
  const ofTasks = await withWorkerAdvice(store, work, await checkTasks(context, work));
  const { outages, others } = withNodeOutages(ofTasks, nodes, context.now);
  const hasNodes = nodes.length > 0;
  const downNodes = hasNodes ? [...outages, ...(await checkDownNodes(store))] : [];
  const restarts = hasNodes ? await checkRestarts(context, nodes) : [];
  const [lostWrites, lasting, blockedWorkers, clusters, definitions] = await Promise.all([
    checkLostWrites(context),
    checkLasting(context),
    checkBlockedWorkers(context, work),
    checkClusters(context, workers),
    checkDefinitions(store),
  ]);
  const pauses = queues.flatMap((queue) => forgottenPause(queue, context.now));
  const problems = [
    ...downNodes,
    ...restarts,
    ...(await checkKeyWaits(context, workers)),
    ...lasting,
    ...firstFindings(blockedWorkers, "worker"),
    ...clusters,
    ...firstFindings(errorsFirst(others), "group"),
    ...firstFindings(pauses, "queue"),
    ...firstFindings(forgottenTypePauses(work, ofTasks, context.now), "task type"),
    ...firstFindings(schedules, "schedule"),
    ...firstFindings(await checkOutdatedWorkers(context, workers), "release"),
  ];
  const waiting = queues.reduce((sum, queue) => sum + queue.waiting, 0);
  const more = running.complete ? "" : " (more are running)";
  const spansMachines = /^(etcd|postgres|pg:)/i.test(store.url ?? "");
  const statuses = [
    workerFinding(workers, ofTasks),
    ...lostWorkers,
    ...firstFindings([...signals, ...sqlCalls], "task type"),
    ...requests,
    ...definitions,
    ok("queues", `${counted(waiting, "waiting task")}, no queue without a worker`),
    ok("kinds", "the first tasks of each queue have types that its workers know"),
    ok("running", `${counted(running.tasks.length, "running task")}, none without a worker${more}`),
    ...(await checkNodes(store, nodes, context.now)),
    ...(await checkAbandonedCalls(store, context.now)),
    ...beat,
    ok("schedules", "no schedule skips runs, or is left over from older code"),
    ...(spansMachines ? clockFindings(workers, running.tasks, now()) : []),
  ];
  // The `ok` findings above are defaults. Drop those whose check has reported a problem.
  const isContradicted = ({ level, check }: Finding) =>
    level === "ok" && problems.some((problem) => problem.check === check);
  return [...lostWrites, ...problems, ...statuses.filter((finding) => !isContradicted(finding))];
}
