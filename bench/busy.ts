/**
 * `npm run bench -- busy [--only etask-postgres,etask-etcd] [--rows exit,start,…] [--seconds 360]`:
 * what a worker receives beside a backlog, and how soon it recovers from an exit or a blocked loop.
 *
 * Each row has a server of its own. bench/README.md says what is measured.
 */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { Site } from "./busy/site.ts";
import { SYSTEMS } from "./cluster/systems.ts";
import { chosen } from "./peers/compare.ts";
import { row, shown } from "./peers/report/markdown.ts";
import { measureSideBySide } from "./relayed/side-by-side.ts";

const DAY_MS = 86_400_000;
/** Until a worker has read what it reads once. */
const START_MS = 45_000;
const BLOCK_EVERY_MS = 120_000;
const COMPACTION_MS_MAX = 900_000;

interface Row {
  readonly name: string;
  readonly title: string;
  /** It needs the processor, or a quiet one. The others mostly wait, and run at once. */
  readonly runsAlone?: true;
  measure(site: Site): Promise<number>;
}

const ROWS: readonly Row[] = [
  {
    name: "limited",
    title: "GB a day: 1 task a second beside 15,000 limited ones of 5,000 keys",
    measure: (site) => besideLimited(site, 5_000),
  },
  {
    name: "silent",
    title: "the same with `logger: false`, and so without the diagnosis",
    measure: (site) => besideLimited(site, 5_000, "--silent"),
  },
  {
    name: "single",
    title: "with the logger, and one task for each key",
    measure: (site) => besideLimited(site, 15_000),
  },
  {
    name: "delayed",
    title: "GB a day: 2 tasks a second beside 20 MB of delayed ones",
    async measure(site) {
      await site.fill("mail", { count: 10_000, customers: 1, bytes: 2_000, in: "30d" });
      return site.enqueueUntil("mail", 500, gigabytesPerDay(site));
    },
  },
  {
    name: "start",
    title: "MB at its start, beside 100,000 limited tasks of 10,000 keys",
    runsAlone: true,
    async measure(site) {
      await site.fill("invoice", { count: 100_000, customers: 10_000, bytes: 500 });
      await site.startWorker();
      await sleep(START_MS, undefined, { signal: site.signal });
      return (await site.receivedBytes()) / 1e6;
    },
  },
  {
    name: "steady",
    title: "seconds to the first compaction, with a steady leader",
    measure: (site) => site.enqueueUntil("mail", 1_000, secondsToCompaction(site)),
  },
  {
    name: "blocked",
    title: "the same if a handler blocks for 6 s every 2 minutes",
    measure(site) {
      const compacted = site.enqueueUntil("mail", 1_000, secondsToCompaction(site));
      return site.enqueueUntil("block", BLOCK_EVERY_MS, compacted);
    },
  },
  {
    name: "exit",
    title: "seconds from an unhandled rejection until its task and the next have run",
    runsAlone: true,
    measure: secondsAfterExit,
  },
];

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string", default: "etask-postgres,etask-etcd" },
  rows: { type: "string", default: ROWS.map(({ name }) => name).join() },
  seconds: { type: "string", default: "360" },
});
const measuredMs = number("seconds", 1, 3_600) * 1_000;

async function besideLimited(site: Site, customers: number, ...flags: "--silent"[]) {
  await site.fill("invoice", { count: 15_000, customers, bytes: 500 });
  return site.enqueueUntil("mail", 1_000, gigabytesPerDay(site, ...flags));
}

async function gigabytesPerDay(site: Site, ...flags: "--silent"[]): Promise<number> {
  const { signal } = site;
  await site.startWorker(...flags);
  await sleep(START_MS, undefined, { signal });
  const before = await site.receivedBytes();
  await sleep(measuredMs, undefined, { signal });
  return (((await site.receivedBytes()) - before) / 1e9) * (DAY_MS / measuredMs);
}

async function secondsToCompaction(site: Site): Promise<number> {
  const worker = await site.startWorker();
  const startedAt = performance.now();
  return Promise.race([
    site.reported(worker, "beat:compacted").then(() => (performance.now() - startedAt) / 1_000),
    sleep(COMPACTION_MS_MAX, Number.POSITIVE_INFINITY, { ref: false }),
  ]);
}

async function secondsAfterExit(site: Site): Promise<number> {
  const first = await site.startWorker();
  const enqueue = () => site.app.tasks.enqueue("hold", first.pid);
  const [, ...handles] = await Promise.all([
    site.reported(first, "task:taken"),
    enqueue(),
    enqueue(),
  ]);
  await site.startWorker();
  const failedAt = performance.now();
  first.send("fail");
  await once(first, "exit");
  await Promise.all(handles.map((handle) => handle.result({ signal: site.signal })));
  return (performance.now() - failedAt) / 1_000;
}

await runMain(async () => {
  const known = SYSTEMS.filter(({ name }) => ["etask-postgres", "etask-etcd"].includes(name));
  const systems = chosen("only", values.only, known);
  const rows = chosen("rows", values.rows, ROWS);
  let earlier: Promise<unknown> = Promise.resolve();
  const columns = await measureSideBySide(systems, async ({ name }, signal) => {
    const measure = async (each: Row) => {
      await using site = await Site.open(name, signal);
      return shown(await each.measure(site));
    };
    const alone = rows.map((each) => {
      if (!each.runsAlone) return undefined;
      const cell = earlier.then(() => measure(each));
      earlier = cell;
      return cell;
    });
    // By then, the other systems have queued their rows too.
    await Promise.allSettled(alone);
    await earlier;
    const cells = rows.map((each, index) => alone[index] ?? measure(each));
    await Promise.allSettled(cells);
    return Promise.all(cells);
  });
  say(row(["what a worker receives, and how long it takes", ...systems.map(({ title }) => title)]));
  say(row(["---", ...systems.map(() => "---:")]));
  for (const [index, { title }] of rows.entries()) {
    say(row([title, ...columns.map((cells) => cells[index] ?? "")]));
  }
});
