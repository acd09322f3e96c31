/** The tasks and workflows of a simulated fleet. */
import type { Clock } from "../../src/base/time/clock.ts";
import { rpcTask } from "../../src/kinds/rpc/rpc-task.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import type { SimLife } from "../world/actor.ts";
import type { Job } from "./job.ts";
import type { Journal } from "./journal.ts";

/** The delay before another attempt; no task waits for any other time. */
export const RETRY_DELAY_MS = 200;

/** The first two nodes share a rack. */
export function rackOf({ node }: Pick<Job, "node">): string {
  return node === "n3" ? "b" : "a";
}

/** The one node that lacks the method `scrub`. */
export const LACKS_SCRUB = "n2";

/** Whether tasks of this kind call an agent. */
export function callsAgent(kind: string): boolean {
  return !["pay", "renew", "rollout"].includes(kind);
}

/** Whether the method of tasks of this kind reboots its node. */
export function rebootsNode(kind: string): boolean {
  return ["reboot", "upgrade"].includes(kind);
}

/** Whether its method is a program that finishes despite a stop, and then leaves no result. */
export function isStubbornProgram({ kind, job }: { kind: string; job: Job }): boolean {
  return ["format", "once"].includes(kind) && job.isRough && job.serial % 2 === 1;
}

/** Whether a task names this node. */
export function namesNode({ kind, job }: { kind: string; job: Job }, node: string): boolean {
  return mayRunOn({ kind, job }, node) && !job.labels && kind !== "scrub";
}

/** Whether a task names this node, or has labels that choose it. */
export function mayRunOn({ kind, job }: { kind: string; job: Job }, node: string): boolean {
  if (!callsAgent(kind)) return false;
  if (kind === "scrub") return node !== LACKS_SCRUB;
  if (!job.labels) return job.node === node;
  return job.labels.rack === undefined || job.labels.rack === rackOf({ node });
}

/** Defines the tasks for one process. `limit-check.ts` says what their limits must achieve. */
export function fleetTasks({ clock, process }: SimLife, journal: Journal): BaseTask[] {
  const agent = ({ node, labels }: Job) => (labels ? { labels } : node);
  const works = { agent, method: "work" };
  const reboots = { agent, method: "reboot", atMostOnce: true };
  const limit = { across: "disks", running: 2 };
  const retry = { attempts: 3, delay: RETRY_DELAY_MS, backoff: "constant" } as const;
  const format = rpcTask<Job>({ name: "format", ...works, limit, retry, atMostOnce: true });
  const upgrade = rpcTask<Job>({ name: "upgrade", ...reboots });
  const renew = defineTask({
    name: "renew",
    limit: [{ across: "racks", key: rackOf, unfinished: 1 }, { unfinished: 2 }],
    run: async (job: Job, ctx) => {
      await ctx.run(upgrade, job);
      await ctx.run(format, job);
    },
  });
  const tasks = [
    ...[format, upgrade, renew],
    rpcTask({ name: "work", ...works, limit, retry }),
    rpcTask({ name: "reboot", ...reboots, limit: { running: 1 } }),
    rpcTask({ name: "wipe", ...works, limit: { key: ({ node }: Job) => node, running: 1 } }),
    rpcTask({ name: "window", ...works, expiresIn: "4s", limit: { unfinished: 2 } }),
    rpcTask({ name: "timed", ...works, limit, retry, timeout: { hard: "2s" } }),
    rpcTask({ name: "plain", ...works }),
    rpcTask({ name: "service", ...works, whileDrained: true }),
    rpcTask({ name: "once", ...works, retry, atMostOnce: true }),
    rpcTask<Job>({ name: "scrub", agent: { labels: {} }, method: "scrub", retry }),
    defineTask({
      ...{ name: "pay", atMostOnce: true, retry },
      run: (job: Job, { id, fence, signal }) => {
        const start = { id, fence, signal, job, life: process, node: process.name };
        const handler = process.link?.handles({ id, signal });
        const done = journal.during(start, () => work(job, clock, signal));
        return handler ? done.finally(handler[Symbol.dispose]) : done;
      },
    }),
    defineTask({
      name: "rollout",
      run: async (jobs: Job[], ctx) => {
        await ctx.map(renew, jobs, { open: 3, failures: "stop" });
      },
    }),
  ];
  return tasks as unknown as BaseTask[];
}

/** Does the work of a job. */
export async function work(job: Job, clock: Clock, signal: AbortSignal): Promise<number> {
  await clock.sleep(job.ms, job.isRough ? undefined : signal);
  if (job.fails) throw new Error("It fails.");
  return job.serial;
}
