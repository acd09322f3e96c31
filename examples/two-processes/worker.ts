/**
 * Runs tasks until it is stopped. Start as many of these as you like; see producer.ts.
 *
 *   node examples/two-processes/worker.ts
 */
import { createApp } from "etask";
import { countWords } from "./tasks.ts";

const counter = countWords.implement({
  run: ({ text }) => ({ words: text.split(/\s+/).filter((word) => word !== "").length }),
});

await using app = await createApp({ tasks: [counter] });
await using worker = app.createWorker({ concurrency: 10 });
await worker.start();
console.log(`worker ${worker.id} takes tasks; Ctrl-C stops it`);
await worker.run();
