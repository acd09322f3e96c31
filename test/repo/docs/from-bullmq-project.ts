/** A project with the programs of the guide "Coming from BullMQ", and the real BullMQ. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { findRedis } from "../../../scripts/redis.mjs";
import { runIn } from "../package/installed.ts";
import { ROOT } from "../tidy/files.ts";
import { readPages } from "./pages.ts";
import { type Project, writeProject } from "./project.ts";
import { start } from "./terminal.ts";

const PEERS = "bench/peers/packages";
/** For a hook that may have to install the peers. */
export const INSTALL_MS_MAX = 300_000;
const pages = readPages().filter(({ path }) => path === "docs/guides/from-bullmq.md");

/** The guide's first block that contains this text. */
export function blockWith(text: string): string {
  const block = pages.flatMap(({ blocks }) => blocks).find((each) => each.text.includes(text));
  if (!block) throw new Error(`No block of the guide contains ${text}.`);
  return block.text;
}

/** Installs BullMQ and Bull Board if they are missing, and returns their `node_modules`. */
export async function installPeers(): Promise<string> {
  const install = `import { installIn } from "./scripts/setup.mjs";
    await installIn("${PEERS}", "BullMQ");`;
  const args = ["--input-type=module", "-e", install];
  expect(await runIn(ROOT, process.execPath, args, INSTALL_MS_MAX)).toMatchObject({ code: 0 });
  return join(ROOT, PEERS, "node_modules");
}

/** A project for the tests of a file or suite, in which `peer` is installed as `bullmq`. */
export function projectForFile(peer: "bullmq" | "bullmq5") {
  let project: Project;
  beforeAll(async () => {
    await installPeers();
    project = await writeProject(pages);
    for (const [name, as] of Object.entries({ bullmq: peer, bullmq5: "bullmq5", ioredis: "" })) {
      const target = join(ROOT, PEERS, "node_modules", as || name);
      await symlink(target, join(project.folder, "node_modules", name));
    }
    await writeFile(join(project.folder, "move-jobs.mjs"), blockWith("// move-jobs.mjs"));
  }, INSTALL_MS_MAX);
  afterAll(() => project?.[Symbol.asyncDispose]());

  /** Runs a program in the project until it ends with `code`, and returns its output. */
  async function run(words: readonly string[], env: object, code: number | null = 0) {
    const { lines, ended } = start(words, project.folder, { ...env });
    let said = "";
    for await (const line of lines) said += `${line}\n`;
    expect(await ended, said).toBe(code);
    return said;
  }
  return { project: () => project, run };
}

/** Starts a Redis for this test, and returns its port. */
export async function startRedis(): Promise<number> {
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

/** The command that runs this module. */
export function evaluating(program: string): string[] {
  return ["node", "--input-type=module", "-e", program];
}
