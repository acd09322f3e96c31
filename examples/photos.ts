/**
 * The jobs of a photo library: a scan passes pages of 10,000 paths, each larger than 1 MiB, and an
 * admin page shows the counts of each queue. It needs the embedded store or PostgreSQL.
 *
 *   node examples/photos.ts
 */
import { createApp, defineTask, FinalError } from "etask";

const QUEUES = { library: "example-library", thumbnails: "example-thumbnails" };
const PAGE = 10_000;

const thumbnail = defineTask({
  name: "example.thumbnail",
  queue: QUEUES.thumbnails,
  retry: { attempts: 3, delay: "10m" },
  run: (path: string) => {
    if (path.endsWith(".tmp")) throw new FinalError(`${path} is not an image.`);
    return `${path}.webp`;
  },
});

const importPage = defineTask({
  name: "example.import-page",
  queue: QUEUES.library,
  run: (paths: string[]) => paths.filter((path) => path.endsWith(".jpg")).length,
});

const emptyTrash = defineTask({ name: "example.empty-trash", queue: QUEUES.library, run() {} });

await using app = await createApp({
  tasks: [thumbnail, importPage, emptyTrash],
  payloadBytesMax: 4 * 1024 * 1024,
  logger: false,
});
await app.createWorker({ queues: Object.values(QUEUES) }).start();

const folder = `/mnt/photos/${"holidays-by-the-sea/".repeat(5)}`;
const pages = [0, 1].map((page) =>
  Array.from({ length: PAGE }, (_, n) => `${folder}IMG_${page * PAGE + n}.jpg`),
);
console.log(`A page has ${(JSON.stringify(pages[0]).length / 1024 ** 2).toFixed(1)} MiB`);
const imports = await importPage.delayMany(pages);
const counts = await Promise.all(imports.map((task) => task.result({ timeout: "1m" })));
const photos = counts.reduce((sum, count) => sum + count);

const thumbnails = await thumbnail.delayMany([`${folder}IMG_0.jpg`, `${folder}upload.tmp`]);
await Promise.all(thumbnails.map((task) => task.settle({ timeout: "1m" })));
await emptyTrash.delay(undefined, { in: "30d", unique: "next-month" });

// The admin page. A count that is only a lower bound gets a plus.
const shown = (count: number, isExact: boolean) => `${count}${isExact ? "" : "+"}`;
const views = await Promise.all(Object.values(QUEUES).map((name) => app.queues.get(name)));
console.table(
  views.map((view) => ({
    queue: view.queue,
    waiting: view.waiting,
    running: shown(view.running, view.runningExact),
    scheduled: shown(view.scheduled, view.scheduledExact),
    failed: shown(view.failed, view.failedExact),
  })),
);
const total = (of: "scheduled" | "failed") => views.reduce((sum, view) => sum + view[of], 0);
console.log(`${photos} photos, ${total("scheduled")} scheduled, ${total("failed")} failed`);
