/**
 * The first program: one file, no server. Tasks and results are stored in .etask.
 *
 *   node examples/first-program.ts
 */
import { createApp, defineTask } from "etask";

const greet = defineTask({
  name: "greet",
  run: ({ name }: { name: string }) => `Hello, ${name}!`,
});

await using app = await createApp({ tasks: [greet] });
await using worker = app.createWorker();
await worker.start();

const task = await greet.delay({ name: "world" });
console.log(`enqueued as ${task.id}`);
console.log(await task.result({ timeout: "30s" }));
