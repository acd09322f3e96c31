/** The one list of findings. The overview, `etask doctor` and the Beat's log all show it. */
import type { Clock } from "../base/clock.ts";
import { counted } from "../base/counted.ts";
import { isEtaskError } from "../base/errors.ts";
import { isHeard, publish } from "../base/events.ts";
import { pause } from "../base/loop.ts";
import type { Household } from "../beat/leadership.ts";
import { listNodes } from "../broker/nodes.ts";
import type { See } from "../broker/why/reason.ts";
import { type HeldWork, viewHeldWork } from "../broker/why/why-queue.ts";
import type { Store } from "../store/store.ts";
import { whileAvailable } from "./availability.ts";
import { checkBeat } from "./beat.ts";
import { clockFindings } from "./clocks.ts";
import { error, type Finding, firstFindings, ok } from "./finding.ts";
import { nodeFindings } from "./nodes.ts";
import { checkSchedules } from "./schedules.ts";
import { checkSpace } from "./space.ts";
import { checkTasks } from "./tasks.ts";
import { checkLostWorkers, forgottenPause, workerFinding } from "./workers.ts";

const LOG_EVERY_MS = 15_000;

/** Options of {@link diagnose}. */
export interface DiagnoseOptions {
  /** Reduces a task to what the reader may see. Default: everything. */
  readonly see?: See;
  /** The queues and workers, if the caller has just read them. */
  readonly work?: HeldWork;
}

/**
 * Everything that needs attention, errors first; empty if all is well. A store that does not answer
 * is a finding, too. Only reads, and no more of a large store than of a small one.
 */
export async function diagnose(
  store: Store,
  clock: Clock,
  options: DiagnoseOptions = {},
): Promise<Finding[]> {
  const checks = async () => [
    ...(await checkWork(store, () => clock.now(), options)),
    ...(await checkSpace(store, clock.now())),
  ];
  try {
    return problemsIn(await whileAvailable(store, clock, checks()));
  } catch (thrown) {
    if (!isEtaskError(thrown) || thrown.code !== "STORE_UNAVAILABLE") throw thrown;
    const advice = "Check the store's servers and the network: etask doctor";
    return [{ ...error("store", thrown.message, advice), key: "store" }];
  }
}

/** Leaves out the findings that are ok, puts errors first, and gives each one a key. */
export function problemsIn(findings: readonly Finding[]): Finding[] {
  const problems = findings.filter(({ level }) => level !== "ok");
  // Without its numbers, the message of a finding stays the same.
  const keyOf = ({ key, message }: Finding) => key ?? message.replace(/\d[\d.]* ?[smhdM]\w*/g, "");
  return problems
    .map((finding) => ({ ...finding, key: keyOf(finding) }))
    .toSorted((a, b) => Number(b.level === "error") - Number(a.level === "error"));
}

/** Checks workers, tasks, agents, schedules and clocks, with a finding for what is fine, too. */
export async function checkWork(
  store: Store,
  now: () => number,
  { see = (task) => task, work: given }: DiagnoseOptions = {},
): Promise<Finding[]> {
  const scene = { store, now: now(), see };
  // Together, so that a driver can combine their reads.
  const [work, ofSchedules, lost, nodes, beat] = await Promise.all([
    given ?? viewHeldWork(store, scene.now),
    checkSchedules(scene),
    checkLostWorkers(scene),
    listNodes(store),
    checkBeat(store, now),
  ]);
  const { workers, running, queues } = work;
  const tasks = firstFindings(problemsIn(await checkTasks(scene, work)), "group");
  const pauses = queues.flatMap((queue) => forgottenPause(queue, scene.now));
  const schedules = firstFindings(ofSchedules, "schedule");
  const problems = [...tasks, ...firstFindings(pauses, "queue"), ...schedules];
  const waiting = queues.reduce((sum, queue) => sum + queue.waiting, 0);
  const more = running.complete ? "" : " (more are running)";
  const all = [
    workerFinding(workers),
    ...lost,
    ok("queues", `${counted(waiting, "waiting task")}, no queue without a worker`),
    ok("kinds", "the first tasks of each queue have types that its workers know"),
    ok("running", `${counted(running.tasks.length, "running task")}, none without a worker${more}`),
    ...nodeFindings(nodes),
    ...beat,
    ok("schedules", "no schedule skips runs, or is left over from older code"),
    // Other stores are on one machine.
    ...(/^(etcd|postgres)/.test(store.url ?? "")
      ? clockFindings(workers, running.tasks, now())
      : []),
  ];
  const isRefuted = ({ level, check }: Finding) =>
    level === "ok" && problems.some((problem) => problem.check === check);
  return [...problems, ...all.filter((finding) => !isRefuted(finding))];
}

/** Publishes each finding when it appears and when it is gone, until `signal` aborts. */
export async function logFindings(beat: Household, signal: AbortSignal): Promise<void> {
  let known = new Map<string | undefined, Finding>();
  for (await pause(beat, LOG_EVERY_MS, signal); !signal.aborted; ) {
    if (isHeard("etask:beat:finding")) {
      const findings = await diagnose(beat.store, beat.clock);
      const found = new Map(findings.map((finding) => [finding.key, finding]));
      // An outage is logged by the store's driver, and says nothing about the other findings.
      if (!found.has("store")) {
        for (const [key, finding] of found) if (!known.has(key)) tell(finding, false);
        for (const [key, finding] of known) if (!found.has(key)) tell(finding, true);
        known = found;
      }
    }
    await pause(beat, LOG_EVERY_MS, signal);
  }
}

function tell({ level, check, message, advice }: Finding, resolved: boolean): void {
  publish("etask:beat:finding", { severity: level, check, finding: message, advice, resolved });
}
