/**
 * The advice in words about workers, releases, definitions, schedules, nodes and the store. Each
 * entry has a case in `test/features/advice/` that carries it out; see `next-step.ts`.
 */
import { shown } from "../../base/values/options.ts";
import { type NextStep, nextStep } from "./next-step.ts";

const FORGET_CAUTION =
  "Forgetting a node cancels all its tasks, which can fail their workflows and run their undos";
const FORGET_PLAN = ". For what forgetting would cancel, run:";
const DRAIN_CAUTION = "Tasks that need this node wait while it is drained";

/** A queue, and the release that last ran its tasks. */
export interface QueueRelease {
  readonly queue: string;
  readonly release: string;
}

/** The steps, by what they advise. */
export const OPERATING_STEPS = {
  listRest: (): NextStep =>
    nextStep("Fix the problems that are listed", { connector: ", then list the rest:" }),

  // Workers and releases.
  startWorker: (): NextStep => nextStep("Start a worker"),
  deployTaskType: (): NextStep => nextStep("Start a worker whose app has this task type"),
  startLastRelease: (known: readonly QueueRelease[]): NextStep => {
    const each = known.map(({ queue, release }) => `release ${shown(release)} for queue ${queue}`);
    return nextStep("Start a worker for each queue that has none", {
      caution:
        "Other code may repeat steps, so a queue that is kept for one release needs the one " +
        `that last ran its tasks: ${each.join(", ")}`,
    });
  },
  deployFix: (): NextStep =>
    nextStep("Deploy a release without this error", {
      connector: ". For the workers, run:",
      caution:
        "Roll back only if this release has changed no workflow's steps, or the workflows that " +
        "it has begun may pause or repeat a step",
    }),
  stopWorker: (): NextStep =>
    nextStep("Stop this worker until its host or settings are repaired", {
      caution: "Queues and task types that only this worker serves wait while it is stopped",
    }),
  checkSharedData: (): NextStep => nextStep("Check the data and accounts that these tasks share"),
  checkServices: (): NextStep => nextStep("Check the services that they call, and the last deploy"),
  restartWorkers: (): NextStep =>
    nextStep("Restart these workers, one at a time", {
      caution: "A restart interrupts a worker's other tasks if they outlast its drain time",
    }),
  killWorker: (): NextStep =>
    nextStep("If it does not recover, kill its process with SIGKILL", {
      caution:
        "The tasks of a killed worker run again, or with atMostOnce fail with an unknown outcome",
    }),
  checkSilentWorker: (): NextStep =>
    nextStep("Check its process and its connection to the store", {
      caution: "Do not cancel its tasks, because they would not run again",
    }),
  checkLostWorker: (): NextStep =>
    nextStep("Check its log and its host's memory", { connector: ". For its tasks, run:" }),

  // The Beat and clocks.
  startBeat: (): NextStep => nextStep("Start a worker", { connector: ", or run:" }),
  restartBeat: (): NextStep =>
    nextStep("Correct its clock if that is behind, or else restart it", {
      caution:
        "Restart a Beat only while the store takes writes, because its worker loses the results " +
        "that it holds, and may interrupt its running tasks",
    }),
  syncClocks: (): NextStep => nextStep("Sync all hosts with NTP"),

  // Definitions and schedules.
  startStoredVersion: (version: number): NextStep =>
    nextStep(`Run workers whose code has version ${version}`, {
      caution:
        `Raise the older code's version to ${version + 1} only after a rollback, because its ` +
        "definition then replaces the newer one",
    }),
  finishDeploy: (): NextStep => nextStep("Finish the deploy to all workers and Beats"),
  startDeclarer: (): NextStep => nextStep("If that code should apply, start a worker that has it"),
  removeFromCode: (): NextStep => nextStep("Remove it from the code too"),
  renameSchedule: (): NextStep => nextStep("Rename the schedule in the code"),
  addScheduledTask: (): NextStep =>
    nextStep("Add the task to a worker's app", {
      connector: ". To see whether the schedule is obsolete, run:",
    }),
  keepBeatRunning: (): NextStep => nextStep("Keep a worker or a Beat running"),
  endOverlap: (): NextStep =>
    nextStep("Fix what holds up its last run, or schedule it less often", {
      connector: ". For the cause, run:",
    }),
  removeSchedule: (): NextStep => nextStep("If that was intended, remove the schedule"),
  passOptions: (options: readonly string[]): NextStep =>
    nextStep(`Pass these options in the SQL call: ${options.join(", ")}`),

  // Nodes.
  drainNode: (): NextStep =>
    nextStep("Drain the node until it is repaired", { caution: DRAIN_CAUTION }),
  checkAgent: (host: string): NextStep =>
    nextStep(`Drain the node, and check the agent's log and the memory of host ${host}`, {
      caution: DRAIN_CAUTION,
    }),
  resumeNode: (): NextStep =>
    nextStep("Resume a drained node once it is repaired or its maintenance is done"),
  resumeAwaitedNode: (): NextStep =>
    nextStep("If their beforeCall waits for a node, resume that when its maintenance is done", {
      connector: ". To see who drained it and why, run:",
    }),
  restoreNode: (): NextStep =>
    nextStep("Start its agent again, or forget the node if it is gone for good", {
      connector: FORGET_PLAN,
      caution: FORGET_CAUTION,
    }),
  restoreAwaitedNode: (): NextStep =>
    nextStep(
      "If their beforeCall waits for a node, bring that back, or forget it if it is gone for good",
      { connector: FORGET_PLAN, caution: FORGET_CAUTION },
    ),
  checkRack: (): NextStep =>
    nextStep("Check what they share, such as power or network", {
      connector: ". To list them, run:",
    }),
  checkAgentAddress: (): NextStep =>
    nextStep("Check the agent's advertise option and the firewall"),
  renewCertificate: (): NextStep =>
    nextStep("Renew the certificate in its file, which needs no restart"),

  // Any store.
  checkStore: (): NextStep => nextStep("Check the store's servers and the network"),
  checkStoreSpeed: (): NextStep => nextStep("Check the store's disks and network"),
  restoreAccess: (): NextStep =>
    nextStep("Restore the credentials or privileges of etask's user in the store", {
      connector: ". For what it lacks, run:",
    }),
  reviewRestore: (): NextStep => nextStep("Check the atMostOnce tasks that may begin again"),

  // PostgreSQL.
  endTransaction: (): NextStep =>
    nextStep("Let that transaction end, or terminate its session", {
      caution: "Terminating a session rolls back its transaction",
    }),
  turnOnSetting: (setting: "fsync" | "autovacuum"): NextStep => nextStep(`Turn ${setting} on`),
  allowWrites: (): NextStep =>
    nextStep(
      "Use the primary's address after a failover, or else check the server's disk and turn " +
        "default_transaction_read_only off",
    ),
  freeConnections: (): NextStep =>
    nextStep("Fix the program that leaks connections, or connect through PgBouncer", {
      connector: ". To see who holds them, run as a superuser:",
    }),
  startReplica: (): NextStep => nextStep("Start the replica that synchronous_standby_names names"),
  upgradeSchema: (): NextStep =>
    nextStep("Let the schema's owner run etask's SQL, and then restart etask", {
      connector: ". To print the SQL, run:",
    }),

  // etcd.
  restoreMember: (): NextStep => nextStep("Start this member again, or restore its network"),
  restoreMajority: (): NextStep =>
    nextStep("Start a majority of the members, and let them reach each other"),
  removeMember: (): NextStep => nextStep("Start the member, or else remove it"),
  upgradeEtcd: (to: string): NextStep => nextStep(`Upgrade to ${to}`),
  raiseQuota: (): NextStep => nextStep("Raise etcd's quota"),
  disarmAlarm: (): NextStep => nextStep("Raise etcd's quota or free space, then disarm the alarm"),
  defragment: (): NextStep =>
    nextStep("Defragment the member", {
      caution: "Defragment one member at a time, and none that is still catching up",
    }),
  enableCompaction: (): NextStep =>
    nextStep("Enable etcd's auto-compaction, or give the Beat a user with the root role"),
  chooseCompaction: (): NextStep =>
    nextStep("Set the Beat's compaction option, to false if other programs need their history", {
      caution: "An etcd that the Beat does not compact needs auto-compaction",
    }),
} as const;
