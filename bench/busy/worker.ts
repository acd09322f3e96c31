/** A worker with default options and the lease of the recipes. It reports some of its events. */
import { channel } from "node:diagnostics_channel";
import { createApp } from "etask";
import { TASKS } from "./tasks.ts";

for (const event of ["beat:compacted", "task:taken"]) {
  channel(`etask:${event}`).subscribe(() => process.send?.(event));
}
process.once("message", () => Promise.reject(new Error("A call that nobody awaits has failed.")));
process.once("disconnect", () => process.exit(1));

const [store = "", flag] = process.argv.slice(2);
const app = await createApp({ store, tasks: TASKS, ...(flag === "--silent" && { logger: false }) });
await app.createWorker({ leaseTtl: "2m" }).start();
process.send?.("started");
