/** A process of `bench/large.ts`: enqueues a task of 8 MiB every second, until it is stopped. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { createApp } from "etask";
import { empty } from "./tasks.ts";

const [store = "", queue = ""] = process.argv.slice(2);
// Random, because PostgreSQL would compress a repeated character to almost nothing.
const payload = randomBytes(6 * 1_048_576 - 48).toString("base64");
let isStopped = false;
for (const event of ["message", "disconnect"]) {
  process.once(event, () => {
    isStopped = true;
  });
}
await using _app = await createApp({ store, tasks: [empty], payloadBytesMax: "8MiB" });
process.send?.({ ready: true });
while (!isStopped) await Promise.all([empty.delay({ payload }, { queue }), sleep(1_000)]);
if (process.connected) process.disconnect?.();
