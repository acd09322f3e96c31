/**
 * The advice in words about workers, releases, definitions, schedules, nodes and the store. Each
 * entry has a case in `test/features/advice/` that carries it out; see `advised-step.ts`.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import { START_OWN_WORKER } from "../../task/read/missing-worker.ts";
import { type AdvisedStep, advisedStep } from "./advised-step.ts";

const FORGET_CAUTION =
  "Forgetting a node cancels all its tasks, which can fail their workflows and run their undos";
const FORGET_PLAN = ". For what forgetting would cancel, run:";
const DRAIN_CAUTION = "Tasks that need this node wait while it is drained";

/** A queue, and the release that last ran its tasks. */
export interface QueueRelease {
  readonly queue: string;
  readonly release: string;
}

const SEE_SCHEDULE = ". To see the schedule, run:";
const FOR_WORKERS = ". For the workers, run:";

function releaseCaution(known: readonly QueueRelease[]): string {
  const each = known.map(({ queue, release }) => `release ${shown(release)} for queue ${queue}`);
  return (
    "Other code may repeat steps, so a queue that is kept for one release needs the one " +
    `that last ran its tasks, or a fix with the same steps: ${each.join(", ")}`
  );
}

/** The steps, by what they advise. */
export const OPERATING_STEPS = {
  listRest: (): AdvisedStep =>
    advisedStep("Fix the problems that are listed", { connector: ", then list the rest:" }),

  // Workers and releases.
  startWorker: (): AdvisedStep => advisedStep("Start a worker"),
  /** Where no task shows whether it has `ownWorker`. */
  startEitherWorker: (): AdvisedStep =>
    advisedStep("Start the application's own program if that has the worker, or else etask's"),
  deployTaskType: (): AdvisedStep => advisedStep("Start a worker whose app has this task type"),
  startLastRelease: (known: readonly QueueRelease[]): AdvisedStep =>
    advisedStep("Start a worker for each queue that has none", { caution: releaseCaution(known) }),
  startOwnWorker: (): AdvisedStep => advisedStep(START_OWN_WORKER, { connector: FOR_WORKERS }),
  /** `own` are the queues whose tasks have `ownWorker`. `known` is about the others. */
  startBothWorkers: (own: readonly string[], known: readonly QueueRelease[]): AdvisedStep =>
    advisedStep(`${START_OWN_WORKER} for ${firstFew(own, 5)}, and a worker for each other queue`, {
      ...(known.length > 0 && { caution: releaseCaution(known) }),
    }),
  addOwnWorker: (): AdvisedStep =>
    advisedStep(
      "Unless its running jobs hang, raise the concurrency of the application's own worker, or " +
        "start one more",
      { connector: ". To see those jobs, run:" },
    ),
  /** For tasks with `ownWorker`. A cancel fails such a job, and rarely stops its processor. */
  restartOwnWorker: (): AdvisedStep =>
    advisedStep(
      "If they hang, fix the cause and restart their worker, or else set a longer warnAfter",
      {
        connector: ". To see which job it is, run:",
        caution:
          "A hung job keeps close() waiting, so the old process may need SIGKILL, and the jobs " +
          "that this interrupts run again from their start",
      },
    ),
  deployFix: (): AdvisedStep =>
    advisedStep("Deploy a release without this error on the queues that this one serves", {
      connector: FOR_WORKERS,
      caution:
        "Roll back only if this release has changed no workflow's steps, or the workflows that " +
        "it has begun may pause or repeat a step",
    }),
  stopWorker: (): AdvisedStep =>
    advisedStep("Stop this worker until its host or settings are repaired", {
      caution: "Queues and task types that only this worker serves wait while it is stopped",
    }),
  checkSharedData: (): AdvisedStep =>
    advisedStep("Check the data and accounts that these tasks share"),
  checkServices: (): AdvisedStep =>
    advisedStep("Check the services that they call, and the last deploy"),
  restartWorkers: (): AdvisedStep =>
    advisedStep("Restart these workers, one at a time", {
      caution: "A restart interrupts a worker's other tasks if they outlast its drain time",
    }),
  killWorker: (): AdvisedStep =>
    advisedStep("If it does not recover, kill its process with SIGKILL", {
      caution:
        "The tasks of a killed worker run again, or with atMostOnce fail with an unknown outcome",
    }),
  checkSilentWorker: (): AdvisedStep =>
    advisedStep("Check its process and its connection to the store", {
      caution: "Do not cancel its tasks, because they would not run again",
    }),
  checkLostWorker: (): AdvisedStep =>
    advisedStep("Check its log and its host's memory", { connector: ". For its tasks, run:" }),

  // The Beat and clocks.
  startBeat: (): AdvisedStep => advisedStep("Start a worker", { connector: ", or run:" }),
  restartBeat: (): AdvisedStep =>
    advisedStep("Correct its clock if that is behind, or else restart it", {
      caution:
        "Restart a Beat only while the store takes writes, because its worker loses the results " +
        "that it holds, and may interrupt its running tasks",
    }),
  syncClocks: (): AdvisedStep => advisedStep("Sync all hosts with NTP"),

  // Definitions and schedules.
  startStoredVersion: (version: number): AdvisedStep =>
    advisedStep(`Run workers whose code has version ${version}`, {
      caution:
        `Raise the older code's version to ${version + 1} only after a rollback, because its ` +
        "definition then replaces the newer one",
    }),
  finishDeploy: (): AdvisedStep => advisedStep("Finish the deploy to all workers and Beats"),
  startDeclarer: (): AdvisedStep =>
    advisedStep("If that code should apply, start a worker that has it"),
  removeFromCode: (): AdvisedStep => advisedStep("Remove it from the code too"),
  renameSchedule: (): AdvisedStep => advisedStep("Rename the schedule in the code"),
  addScheduledTask: (): AdvisedStep =>
    advisedStep("Add the task to a worker's app", {
      connector: ". To see whether the schedule is obsolete, run:",
    }),
  keepBeatRunning: (): AdvisedStep => advisedStep("Keep a worker or a Beat running"),
  endOverlap: (): AdvisedStep =>
    advisedStep("Fix what holds up its last run, or schedule it less often", {
      connector: ". For the cause, run:",
    }),
  removeSchedule: (): AdvisedStep =>
    advisedStep("If no program of the app declares it any more, remove the schedule", {
      connector: SEE_SCHEDULE,
    }),
  declareSchedule: (): AdvisedStep =>
    advisedStep("If it is still needed, start a worker that declares it, and it catches up", {
      connector: SEE_SCHEDULE,
    }),
  replaceOldWorkers: (): AdvisedStep =>
    advisedStep("Finish the deploy, or if both releases must run, give them the same schedules", {
      connector: FOR_WORKERS,
    }),
  passOptions: (options: readonly string[]): AdvisedStep =>
    advisedStep(`Pass these options in the SQL call: ${options.join(", ")}`),

  // Nodes.
  drainNode: (): AdvisedStep =>
    advisedStep("Drain the node until it is repaired", { caution: DRAIN_CAUTION }),
  checkAgent: (host: string): AdvisedStep =>
    advisedStep(`Drain the node, and check the agent's log and the memory of host ${host}`, {
      caution: DRAIN_CAUTION,
    }),
  resumeNode: (): AdvisedStep =>
    advisedStep("Resume a drained node once it is repaired or its maintenance is done"),
  resumeAwaitedNode: (): AdvisedStep =>
    advisedStep("If their beforeCall waits for a node, resume that when its maintenance is done", {
      connector: ". To see who drained it and why, run:",
    }),
  restoreNode: (): AdvisedStep =>
    advisedStep("Start its agent again, or forget the node if it is gone for good", {
      connector: FORGET_PLAN,
      caution: FORGET_CAUTION,
    }),
  restoreAwaitedNode: (): AdvisedStep =>
    advisedStep(
      "If their beforeCall waits for a node, bring that back, or forget it if it is gone for good",
      { connector: FORGET_PLAN, caution: FORGET_CAUTION },
    ),
  checkRack: (): AdvisedStep =>
    advisedStep("Check what they share, such as power or network", {
      connector: ". To list them, run:",
    }),
  checkAgentAddress: (): AdvisedStep =>
    advisedStep("Check the agent's advertise option and the firewall"),
  renewCertificate: (): AdvisedStep =>
    advisedStep("Renew the certificate in its file, which needs no restart"),

  // Any store.
  checkStore: (): AdvisedStep => advisedStep("Check the store's servers and the network"),
  checkStoreSpeed: (): AdvisedStep => advisedStep("Check the store's disks and network"),
  restoreAccess: (): AdvisedStep =>
    advisedStep("Restore the credentials or privileges of etask's user in the store", {
      connector: ". For what it lacks, run:",
    }),
  reviewRestore: (): AdvisedStep => advisedStep("Check the atMostOnce tasks that may begin again"),

  // PostgreSQL.
  endTransaction: (): AdvisedStep =>
    advisedStep("Let that transaction end, or terminate its session", {
      caution: "Terminating a session rolls back its transaction",
    }),
  turnOnSetting: (setting: "fsync" | "autovacuum"): AdvisedStep =>
    advisedStep(`Turn ${setting} on`),
  allowWrites: (): AdvisedStep =>
    advisedStep(
      "Use the primary's address after a failover, or else check the server's disk and turn " +
        "default_transaction_read_only off",
    ),
  freeConnections: (): AdvisedStep =>
    advisedStep("Fix the program that leaks connections, or connect through PgBouncer", {
      connector: ". To see who holds them, run as a superuser:",
    }),
  startReplica: (): AdvisedStep =>
    advisedStep("Start the replica that synchronous_standby_names names"),
  upgradeSchema: (): AdvisedStep =>
    advisedStep("Let the schema's owner run etask's SQL, and then restart etask", {
      connector: ". To print the SQL, run:",
    }),

  // etcd.
  restoreMember: (): AdvisedStep => advisedStep("Start this member again, or restore its network"),
  restoreMajority: (): AdvisedStep =>
    advisedStep("Start a majority of the members, and let them reach each other"),
  removeMember: (): AdvisedStep => advisedStep("Start the member, or else remove it"),
  upgradeEtcd: (to: string): AdvisedStep => advisedStep(`Upgrade to ${to}`),
  raiseQuota: (): AdvisedStep => advisedStep("Raise etcd's quota"),
  disarmAlarm: (): AdvisedStep =>
    advisedStep("Raise etcd's quota or free space, then disarm the alarm"),
  defragment: (): AdvisedStep =>
    advisedStep("Defragment the member", {
      caution: "Defragment one member at a time, and none that is still catching up",
    }),
  enableCompaction: (): AdvisedStep =>
    advisedStep("Enable etcd's auto-compaction, or give the Beat a user with the root role"),
  chooseCompaction: (): AdvisedStep =>
    advisedStep("Set the Beat's compaction option, to false if other programs need their history", {
      caution: "An etcd that the Beat does not compact needs auto-compaction",
    }),
} as const;
