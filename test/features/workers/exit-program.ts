/** Workers for one task type. SIGALRM makes the process exit, or reject a promise. */
import { createApp } from "../../../src/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { child, command, inline, thread } from "./exit-tasks.ts";

const [store = "", type, how] = process.argv.slice(2);

process.on("SIGALRM", () => {
  if (how === "exit") process.exit(0);
  void Promise.reject(new Error("nobody awaits this"));
});
// The exit hook gives up after a real time, which a busy machine could exceed.
const { wait } = Atomics;
Object.assign(Atomics, {
  wait: (array: Int32Array, index: number, value: number, ms: number) =>
    wait(array, index, value, isExiting ? LONG_LEASE_MS : ms),
});
let isExiting = false;
process.prependListener("SIGALRM", () => {
  isExiting = true;
});

const tasks = [inline, thread, child, command].filter(({ name }) => name === type);
const app = await createApp({ store, tasks, beat: false });
await app.createWorker({ leaseTtl: LONG_LEASE_MS }).start();
if (type === "inline") await app.createWorker({ leaseTtl: LONG_LEASE_MS }).start();
console.log("ready");
