import { spawn } from "node:child_process";
import { once } from "node:events";
import { symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { findRedis } from "../../../scripts/redis.mjs";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { runIn } from "../package/installed.ts";
import { ROOT } from "../tidy/files.ts";
import { DESCRIBE, FILL, killedAtRemoval, WORK } from "./from-bullmq-programs.ts";
import { readPages } from "./pages.ts";
import { type Project, writeProject } from "./project.ts";
import { start } from "./terminal.ts";

// The recipes of the guide run as they are printed. test/repo/frameworks has the one for Nest.

const PEERS = "bench/peers/packages";
const INSTALL_MS_MAX = 300_000;
const pages = readPages().filter(({ path }) => path === "docs/guides/from-bullmq.md");
const postgres = postgresForFile();
let project: Project;

function blockWith(text: string): string {
  const block = pages.flatMap(({ blocks }) => blocks).find((each) => each.text.includes(text));
  if (!block) throw new Error(`No block of the guide contains ${text}.`);
  return block.text;
}

beforeAll(async () => {
  const install = `import { installIn } from "./scripts/setup.mjs";
    await installIn("${PEERS}", "BullMQ");`;
  const args = ["--input-type=module", "-e", install];
  expect(await runIn(ROOT, process.execPath, args, INSTALL_MS_MAX)).toMatchObject({ code: 0 });
  project = await writeProject(pages);
  for (const name of ["bullmq", "ioredis"]) {
    const path = join("node_modules", name);
    await symlink(join(ROOT, PEERS, path), join(project.folder, path));
  }
  await writeFile(join(project.folder, "move-jobs.mjs"), blockWith("// move-jobs.mjs"));
}, INSTALL_MS_MAX);

afterAll(() => project?.[Symbol.asyncDispose]());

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

/** Runs a program in the project until it ends with `code`, and returns its output. */
async function run(words: readonly string[], env: object, code: number | null = 0) {
  const { lines, ended } = start(words, project.folder, { ...env });
  let said = "";
  for await (const line of lines) said += `${line}\n`;
  expect(await ended, said).toBe(code);
  return said;
}

const evaluating = (program: string) => ["node", "--input-type=module", "-e", program];

test("from BullMQ: the programs print what they promise, and the command shows it", async () => {
  const env = { ETASK_STORE: "embedded:.etask" };
  expect(blockWith("export ETASK_STORE")).toContain(env.ETASK_STORE);
  expect(project.programs).toHaveLength(2);
  for (const { path, text } of project.programs) {
    const [, promised] = /console\.log.* \/\/ (.+)/.exec(text) ?? [];
    expect((await run(["tsx", path], env)).split("\n")).toContain(promised);
  }
  const [, list = ""] = /npx (etask tasks list.*)/.exec(blockWith("tasks list")) ?? [];
  const [, id = ""] = /^(\S+) .*succeeded/m.exec(await run(list.split(" "), env)) ?? [];
  expect(await run(["etask", "tasks", "why", id], env)).toContain("succeeded");
});

test("from BullMQ: the first program prints the same on BullMQ", async () => {
  const program = blockWith("// mail.ts")
    .replace("etask/bullmq", "bullmq")
    .replace("6379", `${await startRedis()}`);
  expect(await run(evaluating(program), {})).toBe("sent to ada\n");
});

test("from BullMQ: a job is committed or rolled back with its transaction", async () => {
  const { url } = postgres();
  const recipe = blockWith("tx: client");
  const program = `import { Queue } from "etask/bullmq";
    import pg from "pg";
    const [queue, client] = [new Queue("orders"), new pg.Client("${url}")];
    await client.connect();
    await client.query("CREATE TABLE orders (id int)");
    ${recipe.replace("COMMIT", "ROLLBACK")}
    ${recipe}
    console.log(await queue.getWaitingCount());
    await Promise.all([queue.close(), client.end()]);`;
  expect(await run(evaluating(program), { ETASK_STORE: newStoreIn(url) })).toBe("1\n");
});

test("from BullMQ: jobs and schedulers move to etask and back, through a SIGKILL", async () => {
  const env = {
    REDIS_URL: `redis://127.0.0.1:${await startRedis()}`,
    ETASK_STORE: "embedded:moved",
  };
  const describe = async () => JSON.parse(await run(evaluating(DESCRIBE), env));
  const move = async (direction: string, source: string) => {
    const args = ["move-jobs.mjs", direction, "mail", "reports"];
    await run(["node", "--import", killedAtRemoval(source, 50), ...args], env, null);
    await run(["node", ...args], env);
    return describe();
  };
  await run(evaluating(FILL), env);
  const { redis: full, etask: empty } = await describe();
  expect(full.jobs).toHaveLength(115);
  expect(full.schedulers).toHaveLength(2);

  expect(await move("to-etask", "bullmq")).toEqual({ redis: empty, etask: full });
  expect(await move("to-redis", "etask/bullmq")).toEqual({ redis: full, etask: empty });

  await run(["node", "move-jobs.mjs", "to-etask", "mail", "reports"], env);
  const due = [...Array(110).keys(), "custom", "urgent", "unimportant"];
  expect((await run(evaluating(WORK), env)).split("\n")).toContain(due.sort().join());
});
