/** A worker process of bench/candidate.ts that may lead the Beat, and says when it does. */
import { channel } from "node:diagnostics_channel";
import { createApp } from "etask";
import { late, stuck } from "./tasks.ts";

const [url = "", queues = ""] = process.argv.slice(2);
channel("etask:beat:elected").subscribe(() => process.send?.("elected"));
channel("etask:worker:started").subscribe(() => process.send?.("started"));
channel("etask:task:taken").subscribe(() => process.send?.("taken"));
process.once("disconnect", () => process.exit(1));
process.channel?.unref();

await using app = await createApp({ store: url, tasks: [late, stuck] });
await app.createWorker({ queues: queues.split(","), concurrency: 50 }).run();
