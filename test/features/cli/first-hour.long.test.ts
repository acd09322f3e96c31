/**
 * The README, "Getting started" and "Concepts" work as they are printed, and "Getting started" on
 * each store. test/repo/frameworks follows the web app's page.
 */
import { once } from "node:events";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { shownIn } from "../../repo/docs/commands.ts";
import { type Page, readPages } from "../../repo/docs/pages.ts";
import { Reader } from "../../repo/docs/reader.ts";
import { SHELL_MS_MAX } from "../../repo/docs/shell.ts";
import { start } from "../../repo/docs/terminal.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { makeProject } from "./project.ts";

/** Node reports each module that it loads under `--watch`, also in threads and processes. */
const ISOLATED = `
  export const thread = defineTask({ name: "thread", isolate: "thread", run: () => "in a thread" });
  export const child = defineTask({ name: "child", isolate: "process", run: () => "in a child" });`;

const postgres = postgresForFile({ fsync: "off" });
let etcd: EtcdServer;
beforeAll(async () => {
  etcd = await startEtcd();
});
afterAll(() => etcd?.stop());

const STORES = {
  embedded: () => "embedded:.etask",
  etcd: (name: string) => `etcd://${new URL(etcd.url).host}/${name}`,
  PostgreSQL: () => newStoreIn(postgres().url),
};

async function programInManual(name: string): Promise<string> {
  const page = await readFile(join(ROOT, "docs/guides/getting-started.md"), "utf8");
  const block = page.split(/^```.*\n/m).find((each) => each.startsWith(`// ${name}\n`));
  if (!block) throw new Error(`getting-started.md has no program ${name}.`);
  return block;
}

async function initProject(store: string) {
  const project = await makeProject({ ".env.local": `ETASK_STORE=${store}\n` });
  expect(await project.etask("init")).toMatchObject({ code: 0 });
  for (const name of ["tasks.ts", "producer.ts", "mail.ts"]) {
    await writeFile(project.path(name), await programInManual(name));
  }
  return project;
}

function pageAt(path: string): Page {
  const page = readPages().find((each) => each.path === path);
  if (!page) throw new Error(`There is no page ${path}.`);
  return page;
}

describe("as printed, in an empty folder", { timeout: SHELL_MS_MAX }, () => {
  test("the programs of the README retry and greet, and why shows the sleep", async () => {
    const { blocks, prose } = pageAt("README.md");
    const inProse = (pattern: RegExp) => pattern.exec(prose)?.[0] ?? `no ${pattern}`;
    const sessions = blocks.filter(({ language }) => language === "console");
    const [welcome, why, ...others] = sessions.flatMap(shownIn);
    if (!welcome || !why || others.length > 0) throw new Error("The README has other commands.");
    await using reader = await Reader.open();
    // The demo and the tests run in the clone; test/repo/demo runs the demo.
    await reader.follow(
      blocks.filter((block) => !sessions.includes(block) && !block.text.startsWith("npm run demo")),
    );
    expect(await reader.run(inProse(/node mail\.ts/))).toContain(inProse(/Sent to [^`]+/));
    expect(await reader.start(welcome.command, "Hello")).toEqual(welcome.output);
    await reader.interrupt();

    const list = () => reader.run(inProse(/npx etask tasks list/));
    const [, id = "", state] = /^(\w+) +welcome +default +(\w+)/m.exec(await list()) ?? [];
    const said = await reader.run(why.command.replace("ID", id));
    // The README has both answers: for a workflow that the stop has requeued, and for one asleep.
    const answer = state === "pending" ? why.output.join("\n") : inProse(/it resumes on [^`]+/);
    expect(said.replaceAll(id, "ID")).toContain(answer);

    await reader.start(inProse(/npx etask worker [^`]+/), "worker started");
    await reader.interrupt();
    expect((await list()).match(/ welcome /g)).toHaveLength(1);
  });

  test("Getting started goes as it says, and then the program of Concepts runs", async () => {
    await using reader = await Reader.open();
    await reader.follow(pageAt("docs/guides/getting-started.md").blocks);
    expect(await reader.run("cat package.json")).not.toContain("tsx");
    // The reader was told to leave the worker running.
    const { blocks } = pageAt("docs/concepts.md");
    await reader.follow(blocks);
    await reader.save("model.ts", blocks.find(({ language }) => language === "ts")?.text ?? "");
    const results = (await reader.run("node model.ts")).trimEnd().split("\n").at(-1);
    expect(results?.split(", ").sort()).toEqual([
      "healthy",
      "sda is formatted",
      "sdb is formatted",
    ]);
  });
});

describe("the workflow of the README", () => {
  const { blocks } = pageAt("README.md");
  const text = blocks.find((block) => block.text.startsWith("// welcome.ts"))?.text ?? "";

  test.each([
    ["node", "node"],
    ["tsx", join(ROOT, "node_modules/tsx/dist/cli.mjs")],
  ])("greets behind a symbolic link, under %s", async (_, runner) => {
    await using project = await makeProject({ "release/welcome.ts": text });
    await symlink("release", project.path("current"));
    const { lines, kill, ended } = start([runner, "current/welcome.ts"], project.path("."));
    const first = await Promise.race([once(lines, "line"), ended]);
    kill("SIGTERM");
    await ended;
    expect(first).toEqual(["Hello, new-user"]);
  });

  test("enqueues nothing in etask worker, nor in its isolated threads and processes", async () => {
    const file = text.replace("export const app", `${ISOLATED}\n$&`);
    await using project = await makeProject({ "welcome.ts": file });
    const env = { ETASK_STORE: `embedded:${project.path("store")}` };
    const worker = project.start("worker --app welcome.ts", env);
    await worker.line("stdout", (line) => line.includes("worker started"));
    for (const name of ["thread", "child"]) {
      const { stdout } = await project.etask(`enqueue ${name} --wait`, env);
      expect(stdout).toContain(`in a ${name}`);
    }
    worker.signal("SIGTERM");
    expect(await worker.ended).toMatchObject({ code: 0, stderr: "" });
    const { stdout } = await project.etask("tasks list", env);
    expect(stdout.match(/\b(thread|child|welcome)\b/g)?.sort()).toEqual(["child", "thread"]);
  });
});

describe("the first hour", () => {
  test.each(Object.entries(STORES))("works on %s", async (_, storeNamed) => {
    await using project = await initProject(storeNamed("first-hour"));
    const node = async (file: string) => (await project.node(file)).stdout;
    const etask = async (command: string) => {
      const { code, stdout, stderr } = await project.etask(command);
      expect(code, stderr).toBe(0);
      return stdout;
    };
    const worker = project.start("worker --watch");
    const starts = new Set<string>();
    const nextStart = async () => {
      const isNew = (line: string) => line.includes("worker started") && !starts.has(line);
      const exit = worker.line("stderr", (line) => line.includes("The worker exited"));
      const line = await Promise.race([worker.line("stdout", isNew), exit]);
      expect(line).toContain("worker started");
      starts.add(line);
    };
    try {
      await nextStart();
      const [copied, mailed] = await Promise.all([node("producer.ts"), node("mail.ts")]);
      expect(copied).toContain("succeeded 100");
      expect(mailed).toContain("sent to anna@example.com in attempt 3");
      const [, id] = /enqueued as (\w+)/.exec(copied) ?? [];
      expect(await etask("tasks list")).toMatch(new RegExp(`${id} +file.copy +default +succeeded`));
      expect(await etask(`tasks why ${id}`)).toContain("succeeded");

      const tasks = await programInManual("tasks.ts");
      const listed = tasks.replace("sendMail]", "sendMail, thread, child]");
      await writeFile(
        project.path("tasks.ts"),
        listed.replace(/^export const app/m, `${ISOLATED}\n$&`),
      );
      await nextStart();
      expect(await etask("enqueue thread --wait")).toContain("in a thread");
      expect(await etask("enqueue child --wait")).toContain("in a child");
    } finally {
      // SIGKILL would leave the watcher's child behind.
      worker.signal("SIGINT");
      await worker.ended;
    }
    const { code, stderr } = await worker.ended;
    expect({ code, stderr }).toEqual({
      code: 0,
      stderr: "A file has changed. Restarting the worker.",
    });
  });
});
