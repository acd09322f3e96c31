/** A worker process of run.ts; it ends when that does. */
import { createApp } from "etask";
import { tasks } from "./tasks.ts";

process.once("disconnect", () => process.exit());
await using app = await createApp({ tasks });
await using worker = app.createWorker({ leaseTtl: "2s" });
await worker.start();
process.send?.("ready");
await worker.run();
