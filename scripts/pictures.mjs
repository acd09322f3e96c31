// Takes the screenshots for docs/guides/dashboard.md: `node scripts/pictures.mjs`.
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ensureBrowser } from "./browser.mjs";
import { buildIfStale } from "./build.mjs";
import { ROOT, runMain, say } from "./setup.mjs";

const FOLDER = join(ROOT, "docs", "guides", "pictures");
const SIZE = { width: 1200, height: 675 };

/** Simulates a day at a small company while the screenshots are taken. */
async function openShop(store) {
  const { createApp, defineTask } = await import("../dist/index.js");
  const resize = defineTask({
    name: "image.resize",
    run: async ({ file }, ctx) => {
      ctx.log(`reading ${file}`);
      for (let percent = 0; percent < 100; percent += 1) {
        ctx.progress(percent);
        if (percent % 12 === 0) ctx.log(`${percent} % of the pixels are done`);
        await sleep(250);
      }
    },
  });
  const mail = defineTask({
    name: "mail.send",
    queue: "mail",
    run: async ({ to }) => {
      await sleep(20);
      if (to.includes("7")) throw new Error(`The mailbox of ${to} is full`);
    },
  });
  const app = await createApp({ store, tasks: [resize, mail], logger: false });
  return { app, resize, mail };
}

/** Writes the statistics of the last hour, as its workers would have done. */
async function writeHour({ store }) {
  const [{ minuteStatKey }, { Statistics }, { encodeRecord }] = await Promise.all(
    ["keys/stat-keys", "records/statistics", "records/records"].map(
      (name) => import(`../.cache/modules/task/${name}.js`),
    ),
  );
  const writes = Array.from({ length: 60 }, (_, ago) => {
    const statistics = new Statistics();
    const busy = 60 + 40 * Math.sin(ago / 7) + 9 * Math.sin(ago * 2.3);
    for (let n = 0; n < busy; n += 1) {
      const waitedMs = 40 + busy * n * 0.6;
      const attempt = { queue: "mail", name: "mail.send", ranMs: 90 + 9 * n, waitedMs };
      statistics.note(attempt, n % 31 === 7 ? "failed" : n % 13 === 5 ? "retry" : "succeeded");
    }
    const key = minuteStatKey(Date.now() - (ago + 1) * 60_000, "0123456789abcdef");
    return { key, value: encodeRecord({ kinds: statistics.kinds }) };
  });
  await store.commit(writes.map((each) => ({ guards: [], writes: [{ op: "put", ...each }] })));
}

await runMain(async () => {
  await buildIfStale();
  const path = await ensureBrowser();
  const { chromium } = await import("playwright-core");
  const { createDashboard } = await import("../dist/dashboard/index.js");
  const folder = await mkdtemp(join(tmpdir(), "etask-pictures-"));
  const { app, resize, mail } = await openShop(`embedded:${join(folder, "store")}`);
  await writeHour(app);
  const dashboard = createDashboard(app, { authorize: "local", label: "production" });
  const server = createServer(dashboard.node);
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const browser = await chromium.launch({ executablePath: path });
  try {
    await app.createWorker({ concurrency: 6, queues: ["default", "mail"], drain: 0 }).start();
    const people = Array.from({ length: 60 }, (_, n) => ({ to: `customer-${n}@example.org` }));
    await mail.delayMany(people);
    await app.enqueue("report.monthly", { month: "May" }, { queue: "reports" });
    await sleep(2_000);
    const files = Array.from({ length: 14 }, (_, n) => ({ file: `cat-${n}.jpg` }));
    const [first] = await resize.delayMany(files);
    await sleep(12_000);
    const page = await browser.newPage({ viewport: SIZE });
    await mkdir(FOLDER, { recursive: true });
    const { port } = server.address();
    for (const [name, hash] of [
      ["overview", "overview"],
      ["task", `task/${first.id}`],
    ]) {
      await page.goto(`http://127.0.0.1:${port}/#/${hash}`);
      await page.reload();
      await sleep(1_500);
      await page.screenshot({ path: join(FOLDER, `${name}.png`) });
      say(`docs/guides/pictures/${name}.png`);
    }
  } finally {
    await browser.close();
    server.closeAllConnections();
    server.close();
    await app.close();
    await rm(folder, { recursive: true, force: true });
  }
});
