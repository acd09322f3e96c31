/** Waits for tasks that nobody will run, on a store in memory; says what ended each wait. */
import { createApp, defineTask, EtaskError } from "../../../src/index.ts";

const task = defineTask({ name: "never-run", run: () => 1 });
const app = await createApp({ store: "memory:", tasks: [task], logger: false });
const soon = () => ({ signal: AbortSignal.timeout(50) });

async function drainOf(values: AsyncIterable<unknown>): Promise<void> {
  for await (const _value of values);
}

const waits: Record<string, () => Promise<unknown>> = {
  "result, timeout": async () => (await task.delay()).result({ timeout: "50ms" }),
  "result, signal": async () => (await task.delay()).result(soon()),
  "settle, timeout": async () => (await task.delay()).settle({ timeout: "50ms" }),
  "watch, signal": async () => drainOf((await task.delay()).watch(soon())),
  "backend.watch, signal": () => drainOf(app.backend.watch(soon())),
  "tasks.followLog, signal": async () =>
    drainOf(app.tasks.followLog((await task.delay()).id, soon())),
};

for (const [name, wait] of Object.entries(waits)) {
  const how = await wait().then(
    () => "over",
    (error) => (error instanceof EtaskError ? error.code : error.name),
  );
  console.log(`${name}: ${how}`);
}
// An app that is not closed, and a wait that has no end, keep no program alive.
(await task.delay()).result().then(console.log);
console.log("done");
