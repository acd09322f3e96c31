import { defineTask } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";

/** Calls the node that its input names. */
export const reboot = rpcTask<string>({ name: "reboot", agent: (node) => node, method: "work" });

/** Calls any node of the rack `z`. */
export const repair = rpcTask({
  name: "repair",
  agent: { labels: { rack: "z" } },
  method: "work",
  retry: { attempts: 2, backoff: "immediate" },
});

const renew = defineTask({
  name: "node.renew",
  run: ({ node }: { node: string; rack: string }, ctx) => ctx.run(reboot, node),
  limit: { across: "rack", key: ({ rack }) => rack, unfinished: 1 },
});

/** Renews one node of each rack at a time. A node's rack is the first letter of its name. */
export const rollout = defineTask({
  name: "rollout",
  run: async (nodes: string[], ctx) => {
    const renewals = nodes.map((node) => ({ node, rack: node.slice(0, 1) }));
    await ctx.map(renew, renewals);
  },
});

/** All of these. */
export const TASKS = [reboot, repair, renew, rollout];
