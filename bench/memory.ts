/**
 * `npm run bench -- memory [--store URL --tasks 150000]`: what the memory of a worker process is
 * made of, before and after it has worked off a backlog at full speed. Needs Linux.
 */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createApp } from "etask";
import { compiledProgram } from "../test/support/compiled-program.ts";
import { readOptions } from "../test/support/program-options.ts";
import { empty, input } from "./tasks.ts";

const { values, number } = readOptions(import.meta.url, {
  store: { type: "string" },
  tasks: { type: "string", default: "150000" },
});
const count = number("tasks", 1, 1_000_000);
const directory = await mkdtemp(join(tmpdir(), "etask-bench-"));
const url = values.store ?? `embedded:${directory}/store`;
const queue = `memory-${process.pid}`;

try {
  {
    await using _app = await createApp({ store: url, tasks: [empty] });
    const inputs = Array.from({ length: count }, () => input);
    await empty.delayMany(inputs, { queue });
  }
  console.log(`store ${url.replace(/\/\/[^@/]*@/, "//")}, Node ${process.versions.node} [MiB]`);
  // Compiled, because a loader of TypeScript has a thread and a heap of its own.
  const program = compiledProgram(new URL("./memory-worker.ts", import.meta.url));
  const args = ["--expose-gc", program, url, queue, String(count)];
  execFileSync(process.execPath, args, { stdio: "inherit" });
} finally {
  await rm(directory, { recursive: true, force: true });
}
