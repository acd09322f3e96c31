/** `STORE COUNT`: enqueues that many tasks of 8 MiB, reads them in every way, and runs them. */
import { createDashboard } from "../../../src/dashboard/index.ts";
import { createApp, defineTask } from "../../../src/index.ts";

const [store = "", given] = process.argv.slice(2);
const count = Number(given);
const big = defineTask({ name: "big", run: (text: string) => text.length });
await using app = await createApp({ store, tasks: [big], payloadBytesMax: "8MiB", logger: false });
const { revision: after } = await app.tasks.list();
const text = "x".repeat(8 * 1_048_576 - 2);
const ids: string[] = [];
let watched = 0;
const watching = (async () => {
  for await (const _ of app.tasks.watch({ after })) {
    watched += 1;
    if (watched === count) return;
  }
})();
while (ids.length < count) ids.push((await big.delay(text)).id);
await watching;

async function listed(latest: boolean): Promise<number> {
  const seen = new Set<string>();
  let cursor: string | undefined;
  do {
    const page = await app.tasks.list({ latest, limit: 1_000, ...(cursor && { cursor }) });
    for (const { id } of page.items) seen.add(id);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return seen.size;
}

const [byId, latest] = [await listed(false), await listed(true)];
const dashboard = createDashboard(app, { authorize: () => ["read", "payloads"] });
for (const view of ["overview", "tasks", "tasks?text=absent"]) {
  const response = await dashboard.fetch(new Request(`http://localhost/api/${view}`));
  if (!response.ok) throw new Error(`${view}: ${await response.text()}`);
}
await app.createWorker({ concurrency: 2 }).start();
let done = 0;
for (const id of ids) if ((await app.tasks.handle(id).result()) === text.length) done += 1;
process.stdout.write(JSON.stringify({ byId, latest, watched, done }));
