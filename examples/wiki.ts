/**
 * The jobs of a wiki: a burst of edits is indexed once, a document of more than 1 MiB is exported,
 * and an export that fails for good is marked as failed. It needs the embedded store or PostgreSQL.
 *
 *   node examples/wiki.ts
 */
import { EventEmitter, once } from "node:events";
import { createApp, defineTask } from "etask";

const queue = "example-wiki";

// Stands in for the table of exports, whose rows a page shows to the user.
const exportRows = new EventEmitter();

const indexPage = defineTask({
  name: "example.index-page",
  queue,
  run: (page: { id: string; revision: number }) => page.revision,
});

const exportDocument = defineTask({
  name: "example.export-document",
  queue,
  retry: { attempts: 2, delay: "100ms" },
  run({ id, format, text }: { id: string; format: string; text: string }) {
    if (format === "pdf") throw new Error("The PDF renderer is down.");
    exportRows.emit(id, "complete");
    return `<article>${text}</article>`;
  },
  // Runs after the last attempt, and also if that timed out or lost its worker.
  onFailed({ input, error }) {
    console.log(`${input.id}: ${error.message}`);
    exportRows.emit(input.id, "failed");
  },
});

await using app = await createApp({
  tasks: [indexPage, exportDocument],
  payloadBytesMax: "4MiB",
  logger: false,
});

const edit = (revision: number) =>
  indexPage.delay({ id: "handbook", revision }, { debounce: { key: "handbook", wait: "500ms" } });
await edit(1);
await edit(2);
const indexing = await edit(3);

await app.createWorker({ queues: [queue] }).start();
const indexed = await indexing.result({ timeout: "1m" });

const text = "Write things down, so that others can find them. ".repeat(30_000);
console.log(`The document has ${(text.length / 1024 ** 2).toFixed(1)} MiB`);
const rows: string[] = [];
for (const format of ["html", "pdf"]) {
  const id = `handbook.${format}`;
  const marked = once(exportRows, id);
  await exportDocument.delay({ id, format, text });
  const [state] = await marked;
  rows.push(`${format} ${state}`);
}
console.log(`revision ${indexed} indexed, ${rows.join(", ")}`);
