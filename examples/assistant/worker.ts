// Kill it in the middle of an answer, and start it again.
import { createApp } from "etask";
import { answer, research } from "./tasks.ts";

await using app = await createApp({ tasks: [answer, research] });
await app.createWorker({ leaseTtl: "5s" }).run();
