import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { findRedis } from "../../../scripts/redis.mjs";
import { runIn } from "../package/installed.ts";
import { ROOT } from "../tidy/files.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";

const PEERS = join(ROOT, "bench/peers/packages");
const RUN_MS_MAX = 300_000;
const pages = readPages().filter(({ path }) => path === "docs/guides/from-bullmq.md");
const blocks = pages.flatMap((page) => page.blocks);

/** What the comment in the last line of a program says that it prints. */
const promisedBy = (text: string) => `${/\/\/ (.+)\n$/.exec(text)?.[1]}\n`;

async function startRedis(): Promise<number> {
  const [{ file, env }, port] = await Promise.all([findRedis(), freePort()]);
  const redis = spawn(file, ["--bind", "127.0.0.1", "--port", `${port}`, "--save", ""], { env });
  onTestFinished(() => void redis.kill("SIGKILL"));
  const lines = createInterface({ input: redis.stdout });
  await new Promise((resolve, reject) => {
    lines.on("line", (line) => line.includes("Ready to accept") && resolve(line));
    once(redis, "exit").then(() => reject(new Error("Redis has ended.")));
  });
  return port;
}

test("from BullMQ: the two programs of each pair promise the same", () => {
  const promised = (language: string) =>
    blocks.filter((block) => block.language === language).map(({ text }) => promisedBy(text));
  expect(promised("js")).toHaveLength(2);
  expect(promised("ts")).toEqual(promised("js"));
});

test("from BullMQ: the programs for etask print it", async () => {
  await using project = await writeProject(pages);
  for (const { path, text } of project.programs) {
    const args = ["--import", "tsx", path];
    const { stdout } = await runIn(project.folder, process.execPath, args, RUN_MS_MAX);
    expect(stdout).toBe(promisedBy(text));
  }
});

test("from BullMQ: the programs for BullMQ print it", { timeout: 2 * RUN_MS_MAX }, async () => {
  const port = await startRedis();
  const install = `import { installIn } from "./scripts/setup.mjs";
    await installIn("bench/peers/packages", "BullMQ");`;
  const run = (folder: string, program: string) =>
    runIn(folder, process.execPath, ["--input-type=module", "-e", program], RUN_MS_MAX);
  expect(await run(ROOT, install)).toMatchObject({ code: 0 });
  for (const { text } of blocks.filter(({ language }) => language === "js")) {
    const program = `import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";
      const connection = { host: "127.0.0.1", port: ${port} };
      ${text}
      process.exit();`;
    const { stdout, stderr } = await run(PEERS, program);
    expect(stdout, stderr).toBe(promisedBy(text));
  }
});
