// Kill it in the middle of an answer, and start it again.
import { createApp } from "etask";
import { summarize } from "./tasks.ts";

await using app = await createApp({ tasks: [summarize] });
await app.createWorker({ leaseTtl: "5s" }).run();
