/**
 * `npm run bench -- lent-permits [--store URL --tasks N --rounds N]`: what a worker gains by
 * lending its permits to one task after another, with handlers of 5 ms and 100 tasks at once.
 *
 * Permits of `running` are lent. Those of `unfinished` never are, and cost the same writes as a
 * permit of `running` that is not lent. The two alternate.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";
import { readOptions } from "../test/support/program-options.ts";

const { values, number } = readOptions(import.meta.url, {
  store: { type: "string" },
  tasks: { type: "string", default: "10000" },
  rounds: { type: "string", default: "5" },
});
const [count, rounds] = [number("tasks", 1, 1_000_000), number("rounds", 1, 100)];
const directory = await mkdtemp(join(tmpdir(), "etask-bench-"));
const store = values.store ?? `embedded:${directory}/store`;

async function tasksPerSecond(kind: "running" | "unfinished"): Promise<number> {
  let left = count;
  const run = () => sleep(5).then(() => (left -= 1));
  const limit = kind === "running" ? { running: 1_000 } : { unfinished: 1_000 };
  const task = defineTask({ name: `bench-${kind}`, limit, run });
  await using app = await createApp({ store, tasks: [task] });
  await task.delayMany(Array.from({ length: count }, () => undefined));
  const startedAt = performance.now();
  await app.createWorker({ concurrency: 100 }).start();
  while (left > 0) await sleep(5);
  return Math.round((1_000 * count) / (performance.now() - startedAt));
}

try {
  for (let round = 1; round <= rounds; round += 1) {
    const [lent, own] = [await tasksPerSecond("running"), await tasksPerSecond("unfinished")];
    console.log(`lent ${lent}/s, not lent ${own}/s: ${(lent / own).toFixed(2)} times`);
  }
} finally {
  await rm(directory, { recursive: true, force: true });
}
