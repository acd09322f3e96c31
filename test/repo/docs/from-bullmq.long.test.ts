import { expect, test } from "vitest";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { blockWith, evaluating, projectForFile, startRedis } from "./from-bullmq-project.ts";

// The recipes of the guide run as they are printed. test/repo/frameworks has the one for Nest.

const postgres = postgresForFile();
const { project, run } = projectForFile("bullmq");

test("from BullMQ: the programs print what they promise, and the command shows it", async () => {
  const env = { ETASK_STORE: "embedded:.etask" };
  expect(blockWith("export ETASK_STORE")).toContain(env.ETASK_STORE);
  const printing = project().programs.filter(({ text }) => text.includes("console.log"));
  expect(printing).toHaveLength(2);
  for (const { path, text } of printing) {
    const [, promised] = /console\.log.* \/\/ (.+)/.exec(text) ?? [];
    expect((await run(["node", path], env)).split("\n")).toContain(promised);
  }
  const [, list = ""] = /npx (etask tasks list.*)/.exec(blockWith("tasks list")) ?? [];
  const [, id = ""] = /^(\S+) .*succeeded/m.exec(await run(list.split(" "), env)) ?? [];
  expect(await run(["etask", "tasks", "why", id], env)).toContain("succeeded");
});

test("from BullMQ: the first program prints the same on BullMQ", async () => {
  // BullMQ waits for ever if the job ends just before QueueEvents first reads the stream's end.
  const program = blockWith("// mail.ts")
    .replace("etask/bullmq", "bullmq")
    .replace(/new QueueEvents\("mail", \{/, '$& lastEventId: "0",')
    .replace("6379", `${await startRedis()}`);
  expect(await run(evaluating(program), {})).toBe("sent to ada\n");
});

test("from BullMQ: the package has a default export, also for require", async () => {
  const program = `import whole, { Queue } from "etask/bullmq";
    import { createRequire } from "node:module";
    const required = createRequire(process.cwd() + "/")("etask/bullmq");
    console.log(whole.Queue === Queue, required.default.Queue === Queue);`;
  expect(await run(evaluating(program), {})).toContain("true true\n");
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
