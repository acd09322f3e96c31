/**
 * `npm run bench -- shown-children [--children N --at-once N]`: the CPU time of a process that
 * reads a workflow's stream live, while it shows a tenth of `--children`, and then all of them.
 *
 * The workflow starts `--at-once` children at a time, and each writes 3 chunks, 2 ms apart. The
 * worker is another process on the same embedded store.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";
import { readOptions } from "../test/support/program-options.ts";

const CHUNKS = 3;

const { values, number } = readOptions(import.meta.url, {
  children: { type: "string", default: "1000" },
  "at-once": { type: "string", default: "1" },
  worker: { type: "string" },
});

const child = defineTask({
  name: "child",
  async run(_: number, ctx) {
    for (let n = 0; n < CHUNKS; n += 1) {
      await ctx.stream("text").write("word ");
      await sleep(2);
    }
  },
});

const parent = defineTask({
  name: "parent",
  async run({ count, atOnce }: { count: number; atOnce: number }, ctx) {
    const show = (n: number) => ctx.run(child, n, { as: `child-${n}`, streams: true });
    for (let first = 0; first < count; first += atOnce) {
      const length = Math.min(atOnce, count - first);
      await ctx.all(Array.from({ length }, (_, n) => show(first + n)));
    }
  },
});

async function cpuMsOfReader(children: number): Promise<number> {
  const before = process.cpuUsage();
  let chunks = 0;
  const task = await parent.delay({ count: children, atOnce: number("at-once", 1, 1_000) });
  for await (const _ of task.stream("text")) chunks += 1;
  if (chunks !== children * CHUNKS) throw new Error(`The reader has got ${chunks} chunks.`);
  const { user, system } = process.cpuUsage(before);
  return Math.round((user + system) / 1_000);
}

async function measure(children: number): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "etask-bench-"));
  const store = `embedded:${directory}/store`;
  const worker = fork(new URL(import.meta.url), ["--worker", store]);
  const exited = once(worker, "exit");
  try {
    await using _app = await createApp({ store, tasks: [parent, child], beat: false });
    const tenth = Math.round(children / 10);
    await cpuMsOfReader(tenth);
    const [few, many] = [await cpuMsOfReader(tenth), await cpuMsOfReader(children)];
    console.log(`${tenth} children: ${few} ms, ${children} children: ${many} ms`);
    console.log(`${(many / few).toFixed(1)} times the CPU time`);
  } finally {
    worker.kill("SIGKILL");
    await exited;
    await rm(directory, { recursive: true, force: true });
  }
}

if (values.worker === undefined) await measure(number("children", 10, 1_000));
else {
  await using app = await createApp({ store: values.worker, tasks: [parent, child] });
  await app.createWorker({ concurrency: 20 }).run();
}
