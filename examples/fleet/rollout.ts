// rollout.ts
import { defineTask, snooze, type TaskContext } from "etask";
import { rpcTask } from "etask/tasks/rpc";

type Target = { node: string };
type Renewal = Target & { rack: string; until: string };
const agent = ({ node }: Target) => node;

/** The limit of long calls, such as a format. A reboot waits for them before it starts. */
export const nodeWork = { across: "node-work", key: agent, running: 1 };

/** Options for every task that takes its node down. */
export const takesNodeDown = {
  agent,
  atMostOnce: true,
  limit: [{ across: "node-down", key: agent, running: 1 }, nodeWork], // held until it is back
  beforeCall: async ({ node }: Target, { app }: TaskContext) => {
    const { perKey, moreKeys } = await app.limits.get("node-down");
    const claimed = perKey.filter(({ used }) => used > 0).map(({ key }) => key);
    const { items } = await app.agents.nodes();
    const rack = items.find(({ name }) => name === node)?.labels.rack;
    const others = items.filter(({ name }) => name !== node);
    const down = others.filter(({ name, state }) => state !== "open" || claimed.includes(name));
    if (!moreKeys && down.length < 2 && down.every(({ labels }) => labels.rack !== rack)) return;
    return snooze(1_000 + Math.round(Math.random() * 4_000), "other nodes to be back");
  },
};

const reboot = rpcTask<Target>({ name: "node.reboot", method: "node.reboot", ...takesNodeDown });
const retry = { attempts: 20, backoff: "constant", delay: "15s" } as const;
const check = rpcTask<Target>({ name: "node.check", method: "node.check", agent, retry });

const renew = defineTask({
  name: "node.renew",
  run: async ({ node, until }: Renewal, ctx) => {
    await ctx.run(reboot, { node }, { expiresAt: until }); // not after the window
    await ctx.run(check, { node });
  },
  limit: [{ across: "rack", key: ({ rack }) => rack, unfinished: 1 }, { unfinished: 2 }],
});

export const rollout = defineTask({
  name: "fleet.rollout",
  run: async (renewals: Renewal[], ctx) => {
    await ctx.map(renew, renewals, { failures: "stop" });
  },
});

export const tasks = [reboot, check, renew, rollout];
