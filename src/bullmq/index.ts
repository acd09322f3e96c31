/**
 * BullMQ's `Queue`, `Worker`, `Job` and `QueueEvents` on etask. Set `ETASK_STORE`, and change the
 * import.
 *
 * ```ts
 * import { Queue, Worker } from "etask/bullmq";
 *
 * new Worker("mail", async (job) => console.log(job.data.to));
 * await new Queue("mail").add("welcome", { to: "ada@example.com" });
 * ```
 */

import * as all from "./exports.ts";

export * from "./exports.ts";
// biome-ignore lint/style/noDefaultExport: BullMQ is CommonJS, so all of it is also its default
export default all;
