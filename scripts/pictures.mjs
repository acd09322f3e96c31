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
const WIDTH = 1280;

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
        await sleep(600);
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
  const charge = defineTask({
    name: "payment.charge",
    retry: { attempts: 3, backoff: "constant", delay: "1s" },
    run: async (_input, ctx) => {
      await sleep(600);
      if (ctx.attempt < 3) throw new Error("503 Service Unavailable");
    },
  });
  const fulfil = defineTask({
    name: "order.fulfil",
    run: async ({ to, total }, ctx) => {
      await ctx.step("reserve stock", () => sleep(700));
      await ctx.run(charge, { total });
      await ctx.step("print label", () => sleep(900));
      await ctx.run(mail, { to });
      return "shipped";
    },
  });
  const app = await createApp({ store, tasks: [resize, mail, charge, fulfil], logger: false });
  return { app, resize, mail, fulfil };
}

/** Starts the agents of three racks, and returns them with a function that begins a rollout. */
async function openRacks(store) {
  const { createApp } = await import("../dist/index.js");
  const { rpcTask, serveAgent } = await import("../dist/tasks/rpc/index.js");
  const tasks = ["disk.format", "disk.scrub", "node.reboot"].map((name) =>
    rpcTask({ name, method: name, queue: "nodes", agent: ({ node }) => node }),
  );
  const work = ({ percent }, call) => {
    call.progress(percent);
    return sleep(60_000, undefined, { signal: call.signal });
  };
  const agents = new Map();
  const reboot = async ({ node }, call) => {
    await call.endsAgent({ within: "10m" });
    agents.get(node).stop();
  };
  const methods = { "disk.format": work, "disk.scrub": work, "node.reboot": reboot };
  for (const rack of ["a", "b", "c"]) {
    for (const name of [1, 2, 3, 4, 5].map((n) => `store-${rack}${n}`)) {
      const labels = { rack, role: "storage" };
      agents.set(name, await serveAgent({ store, name, labels, methods, drain: 0 }));
    }
  }
  const app = await createApp({ store, tasks, logger: false });
  const roll = async () => {
    await app.createWorker({ concurrency: 10, queues: ["nodes"], drain: 0 }).start();
    await app.tasks.enqueue("disk.format", { node: "store-a1", percent: 64 });
    await app.tasks.enqueue("disk.scrub", { node: "store-b4", percent: 23 });
    await app.tasks.enqueue("disk.scrub", { node: "store-c1", percent: 88 });
    for (const node of ["store-a3", "store-b2"]) await app.tasks.enqueue("node.reboot", { node });
    await app.agents.drain("store-a5", { by: "anna", reason: "replacing a disk" });
    await agents.get("store-c4").stop();
    await sleep(10_000);
  };
  const close = () => Promise.all([app.close(), ...[...agents.values()].map((a) => a.stop())]);
  return { roll, close };
}

/** Writes the statistics of the last hour, as its workers would have done. */
async function writeHour({ store }) {
  const [{ minuteStatKey, releaseKey }, { Statistics }, { encodeRecord }] = await Promise.all(
    ["keys/stat-keys", "records/statistics", "records/records"].map(
      (name) => import(`../.cache/modules/task/${name}.js`),
    ),
  );
  const writes = Array.from({ length: 60 }, (_, ago) => {
    const statistics = new Statistics();
    const busy = 60 + 40 * Math.sin(ago / 7) + 9 * Math.sin(ago * 2.3);
    for (let n = 0; n < busy; n += 1) {
      const waitedMs = 40 + busy * n * 0.6;
      const ranMs = (ago < 20 ? 40 : 400) + 4 * n;
      const attempt = { queue: "mail", name: "mail.send", ranMs, waitedMs };
      statistics.note(attempt, n % 31 === 7 ? "failed" : n % 13 === 5 ? "retry" : "succeeded");
    }
    const key = minuteStatKey(Date.now() - (ago + 1) * 60_000, "0123456789abcdef");
    return { key, value: encodeRecord({ kinds: statistics.kinds }) };
  });
  const release = { release: "v2.4.1", at: Date.now() - 21 * 60_000, queues: ["mail"] };
  writes.push({ key: releaseKey(release.at, "0123456789abcdef"), value: encodeRecord(release) });
  await store.commit(writes.map((each) => ({ guards: [], writes: [{ op: "put", ...each }] })));
}

await runMain(async () => {
  await buildIfStale();
  const path = await ensureBrowser();
  const { chromium } = await import("playwright-core");
  const { createDashboard } = await import("../dist/dashboard/index.js");
  const folder = await mkdtemp(join(tmpdir(), "etask-pictures-"));
  const { app, resize, mail, fulfil } = await openShop(`embedded:${join(folder, "store")}`);
  await writeHour(app);
  const dashboard = createDashboard(app, { authorize: "local", label: "production" });
  const server = createServer(dashboard.node);
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const browser = await chromium.launch({ executablePath: path });
  let racks;
  try {
    await app.createWorker({ concurrency: 6, queues: ["default", "mail"], drain: 0 }).start();
    const people = Array.from({ length: 60 }, (_, n) => ({ to: `customer-${n}@example.org` }));
    await mail.delayMany(people);
    await app.tasks.enqueue("report.monthly", { month: "May" }, { queue: "reports" });
    const order = await fulfil.delay({ to: "customer-1@example.org", total: 49 }, { id: "A-19" });
    await order.result();
    const files = Array.from({ length: 14 }, (_, n) => ({ file: `cat-${n}.jpg` }));
    const [first] = await resize.delayMany(files);
    racks = await openRacks(app.store);
    await sleep(12_000);
    const page = await browser.newPage();
    await mkdir(FOLDER, { recursive: true });
    const { port } = server.address();
    for (const [name, hash, height, colorScheme] of [
      ["overview", "overview", 900, "light"],
      ["task", `task/${first.id}`, 660, "light"],
      ["workflow", `task/${order.id}?steps=timeline`, 675, "dark"],
      ["nodes", "nodes", 590, "light"],
    ]) {
      if (name === "nodes") await racks.roll();
      await page.setViewportSize({ width: WIDTH, height });
      await page.emulateMedia({ colorScheme });
      await page.goto(`http://127.0.0.1:${port}/#/${hash}`);
      await page.reload();
      if (name === "overview") await page.locator("canvas").nth(2).waitFor();
      await sleep(1_500);
      await page.screenshot({ path: join(FOLDER, `${name}.png`) });
      say(`docs/guides/pictures/${name}.png`);
    }
  } finally {
    await browser.close();
    server.closeAllConnections();
    server.close();
    await racks?.close();
    await app.close();
    await rm(folder, { recursive: true, force: true });
  }
});
