/**
 * The whole model in one program: Task, Broker, Worker, Backend, Beat and a derived task.
 *
 *   node examples/model.ts
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";
import { type AgentCall, rpcTask, serveAgent } from "etask/tasks/rpc";

// A Task, and a derived task that calls the agent on node-7.
const check = defineTask({ name: "disk.check", run: () => "healthy" });
const formatDisk = rpcTask<string, string>({
  name: "disk.format",
  idPrefix: "disk.format/",
  agent: "node-7",
  method: "format",
});
await using app = await createApp({ tasks: [check, formatDisk] });

// The agent normally runs on the machine that has the disks. This one only pretends to format.
async function format(device: unknown, call: AgentCall) {
  for (const percent of [25, 50, 100]) {
    call.progress(percent);
    await sleep(300);
  }
  return `${device} is formatted`;
}
await using _agent = await serveAgent({ store: app.store, name: "node-7", methods: { format } });

// The Broker queues two tasks, and sdb goes first because of its priority.
const sda = await app.broker.enqueue("disk.format", "sda");
await app.broker.enqueue("disk.format", "sdb", { priority: 9 });

// The Beat enqueues a check every second. Its id starts with the schedule's name.
await app.schedules.create("disk.check", { task: check, every: "1s" });

// The Worker runs one task at a time.
await app.createWorker({ concurrency: 1 }).start();

// The Backend reports each change of the tasks whose ids start with "disk.", from the first
// enqueue on. A revision is the number of a change.
const results = new Set();
for await (const { task } of app.backend.watch({ prefix: "disk.", after: sda.revision })) {
  if (task?.state === "running" && task.progress) console.log(task.input, task.progress.percent);
  if (task?.state === "succeeded") results.add(task.result);
  if (results.size === 3) break;
}
console.log([...results].join(", ")); // sdb is formatted, sda is formatted, healthy
await app.schedules.remove("disk.check");
