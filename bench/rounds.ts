/**
 * `npm run bench -- rounds [--rounds 1000000] [--directory DIR]`: one workflow that starts over
 * with `again`, with one function step in each round, on a new embedded store. After each tenth of
 * the rounds it prints the entries of the store, the size of its file, and the heap of the process.
 *
 * The commits of a single loop wait for the disk one by one. `--directory /dev/shm` saves that
 * time.
 */
import { mkdtemp, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { again, createApp, defineTask, type Store } from "etask";
import { countIn, prefixRange } from "../src/store/range.ts";
import { readOptions } from "../test/support/program-options.ts";

const { number, values } = readOptions(import.meta.url, {
  rounds: { type: "string", default: "1000000" },
  directory: { type: "string", default: tmpdir() },
});
const rounds = number("rounds", 10, 100_000_000);
const directory = await mkdtemp(join(values.directory, "etask-rounds-"));
setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

async function report(store: Store, round: number): Promise<void> {
  const all = await countIn(store, prefixRange(""));
  const statistics = await countIn(store, prefixRange("stat/"));
  const { size } = await stat(join(directory, "etask.mdb"));
  collectGarbage();
  const [file, heap] = [size, process.memoryUsage().heapUsed].map((n) => (n / 1e6).toFixed(1));
  console.log(
    `round ${round} after ${process.uptime().toFixed(0)} s: ${all - statistics} entries and ` +
      `${statistics} of statistics, file ${file} MB, heap ${heap} MB`,
  );
}

const loop = defineTask({
  name: "loop",
  async run(round: number, ctx) {
    const isReported = round % Math.floor(rounds / 10) === 0;
    await ctx.step("work", () => (isReported ? report(ctx.app.store, round) : undefined));
    return round < rounds ? again(round + 1) : round;
  },
});

try {
  await using app = await createApp({ store: `embedded:${directory}`, tasks: [loop] });
  await app.createWorker().start();
  await (await loop.delay(1)).result();
} finally {
  await rm(directory, { recursive: true });
}
