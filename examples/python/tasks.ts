/** The tasks that `control_plane.py` uses. */
import { defineSignal, defineTask } from "etask";

const approved = defineSignal<{ by: string }>("approved");

export const checkDisk = defineTask({
  name: "disk.check",
  queue: "nodes",
  limit: { running: 2 },
  run: ({ device }: { device: string }) => {
    if (!device.startsWith("sd")) throw new Error(`There is no device ${device}.`);
    return `${device} is healthy`;
  },
});

export const reboot = defineTask({
  name: "node.reboot",
  queue: "nodes",
  run: async ({ node }: { node: string }, ctx) => {
    const approval = await ctx.waitFor(approved, { timeout: "1h" });
    return approval ? `${node} rebooted, approved by ${approval.by}` : "not approved";
  },
});
