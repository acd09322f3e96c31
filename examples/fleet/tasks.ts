/**
 * The tasks of a storage cluster. A task for a node names that node, and its agent runs it; any
 * worker runs the others.
 */
import { defineSchedule, defineTask } from "etask";
import { rpcTask } from "etask/tasks/rpc";
import { z } from "zod";
import { nodeWork, tasks as rolloutTasks, takesNodeDown } from "./rollout.ts";

/** The prefix of all task ids of this cluster. */
export const CLUSTER = process.env.CLUSTER ?? "cluster-1";

const NODES = ["node-1", "node-2", "node-3", "node-4"];
const DEVICES = ["sda", "sdb"];

const node = z.object({ node: z.string() });
const disk = node.extend({ device: z.string() });
const byNode = (input: z.infer<typeof node>) => input.node;

/** Formats a disk. If its node loses power meanwhile, it starts again. */
export const formatDisk = rpcTask({
  name: "disk.format",
  input: disk,
  agent: byNode,
  method: "disk.format",
  retry: { attempts: 5, backoff: "exponential", delay: "1s" },
  limit: nodeWork,
});

/** Verifies a backup on any node of rack a. If that node is broken, the retry goes to another. */
export const verifyBackup = rpcTask({
  name: "backup.verify",
  agent: { labels: { rack: "a" } },
  method: "backup.verify",
  retry: { attempts: 3, backoff: "immediate" },
});

/** Reads a whole disk while its node is idle. */
export const scrubDisk = rpcTask({
  name: "disk.scrub",
  input: disk,
  agent: byNode,
  method: "disk.scrub",
  when: "idle",
  preempt: true,
});

/** Checks whether a disk is healthy; expires at noon. */
export const checkDisk = rpcTask({
  name: "disk.check",
  input: disk,
  agent: byNode,
  method: "disk.check",
  totalTimeout: "9h",
});

/** Installs a version on a node, which restarts its agent. */
export const upgradeNode = rpcTask({
  name: "node.upgrade",
  input: node.extend({ version: z.string() }),
  method: "node.upgrade",
  priority: 8,
  ...takesNodeDown,
});

/** Sends a message. */
export const sendMessage = defineTask({
  name: "message.send",
  input: z.object({ to: z.string(), text: z.string() }),
  priority: 3,
  retry: { attempts: 5, backoff: "exponential" },
  run: ({ to }) => `sent to ${to}`, // a mail service would be called here
});

/** Checks all disks; a second run enqueues the same ids, which creates no new tasks. */
export const checkDisks = defineTask({
  name: "cluster.check",
  run: async (_input: undefined, ctx) => {
    const disks = NODES.flatMap((node) => DEVICES.map((device) => ({ node, device })));
    const checks = await checkDisk.delayMany(disks, ({ node, device }) => ({
      id: `${CLUSTER}/${node}/${ctx.id}/${device}`,
    }));
    return checks.map(({ id }) => id);
  },
});

export const nightly = defineSchedule({
  name: `${CLUSTER}-nightly`,
  task: checkDisks,
  cron: "0 3 * * *",
  timeZone: "Asia/Shanghai",
});

export const tasks = [
  formatDisk,
  verifyBackup,
  scrubDisk,
  checkDisk,
  upgradeNode,
  sendMessage,
  checkDisks,
  ...rolloutTasks,
];
