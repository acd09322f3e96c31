import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { HANG_MS } from "../../support/hang.ts";
import { makeSandbox, type Sandbox } from "./command.ts";
import { makeProject } from "./project.ts";

const INDEX = pathToFileURL(join(import.meta.dirname, "../../../dist/index.js")).href;

/** Replaces a file in one step, as many editors do. */
async function save({ directory }: Sandbox, name: string, text: string): Promise<void> {
  await mkdir(dirname(join(directory, name)), { recursive: true });
  await writeFile(join(directory, "saving"), text);
  await rename(join(directory, "saving"), join(directory, name));
}

test("worker --watch: runs the tasks of a Next project, and each new version of them", async () => {
  await using sandbox = await makeSandbox();
  const tasks = `import "server-only";
    import { defineTask } from "${INDEX}";
    import { version } from "./lib/version";
    export const city = defineTask({ name: "city", run: () => process.env.CITY + version });`;
  await save(sandbox, "package.json", "{}");
  await save(sandbox, ".env.local", "CITY=Rome\n");
  await save(sandbox, "tasks.ts", tasks);
  await save(sandbox, "lib/version.ts", "export const version = 1;");
  const worker = sandbox.start(
    "worker",
    "--app",
    "tasks.ts",
    "--env-file",
    ".env.local",
    "--watch",
  );
  await worker.line("stdout", (line) => line.includes("worker started"));
  const runs = () =>
    sandbox.within(async (app) => (await app.tasks.enqueue("city")).result({ timeout: HANG_MS }));
  expect(await runs()).toBe("Rome1");
  await save(sandbox, "lib/version.ts", "export const version = (;");
  await worker.line("stderr", (line) => line.includes("will restart when a file changes"));
  await save(sandbox, "lib/version.ts", "export const version = 2;");
  expect(await runs()).toBe("Rome2");
  await save(sandbox, ".env.local", "CITY=Oslo\n");
  await expect.poll(runs).toBe("Oslo2");
  worker.signal("SIGTERM");
  expect(await worker.ended).toMatchObject({ code: 0 });
});

test("worker --watch: runs the new code after each build that recreates its folder", async () => {
  await using sandbox = await makeSandbox();
  const build = (version: number) =>
    save(
      sandbox,
      "dist/tasks.mjs",
      `import { defineTask } from "${INDEX}";
      export const job = defineTask({ name: "job", run: () => {} });
      process.send(null); // not every message is a report of a loaded file
      console.log("loaded ${version}");`,
    );
  const clean = () => rm(join(sandbox.directory, "dist"), { recursive: true });
  await build(1);
  const worker = sandbox.start("worker", "--app", "dist/tasks.mjs", "--watch");
  await worker.line("stdout", (line) => line.includes("worker started"));
  await clean();
  await worker.line("stderr", (line) => line.includes("will restart when a file changes"));
  await build(2);
  await worker.line("stdout", (line) => line === "loaded 2");
  await clean();
  await build(3);
  await worker.line("stdout", (line) => line === "loaded 3");
  worker.signal("SIGTERM");
  expect(await worker.ended).toMatchObject({ code: 0 });
});

test.each(["module", "commonjs"])(
  "worker --watch: restarts when a missing import is created, in a package of type %s",
  async (type) => {
    await using sandbox = await makeSandbox();
    const tasks = `import { defineTask } from "${INDEX}";
      import { run } from "./lib/run";
      export const job = defineTask({ name: "job", run });`;
    await save(sandbox, "package.json", JSON.stringify({ type }));
    await save(sandbox, "tasks.ts", tasks);
    const worker = sandbox.start("worker", "--app", "tasks.ts", "--watch");
    await worker.line("stderr", (line) => line.includes("will restart when a file changes"));
    await save(sandbox, "lib/run.ts", "export function run() {}");
    await worker.line("stdout", (line) => line.includes("worker started"));
    worker.signal("SIGTERM");
    expect(await worker.ended).toMatchObject({ code: 0 });
  },
);

test("worker --watch: an undone change of a limit or a schedule applies", async () => {
  await using sandbox = await makeSandbox();
  const worker = sandbox.start("worker", "--app", "tasks.mjs", "--watch");
  // It waits for an app module that is yet to be written.
  await worker.line("stderr", (line) => line.includes("will restart when a file changes"));
  const stored = () =>
    sandbox.within(async (app) => ({
      every: (await app.schedules.get("often"))?.every,
      running: (await app.limits.get("job"))?.count,
    }));
  const first = { running: 1, every: 3_600_000, version: 0 };
  for (const { running, every, version } of [
    first,
    { running: 9, every: 5_000, version: 1 },
    first,
  ]) {
    await save(
      sandbox,
      "tasks.mjs",
      `import { defineSchedule, defineTask } from "${INDEX}";
      export const task = defineTask({ name: "job", limit: { running: ${running} }, run() {} });
      export const often = defineSchedule({
        name: "often", task, every: ${every}, version: ${version},
      });`,
    );
    await expect.poll(stored, { interval: 200 }).toEqual({ running, every });
  }
  worker.signal("SIGTERM");
  expect((await worker.ended).stdout).not.toContain("superseded");
});

test("worker --env-file: a missing file is named", async () => {
  await using sandbox = await makeSandbox();
  const worker = sandbox.start("worker", "--app", "tasks.ts", "--env-file=none.env");
  const { code, stderr } = await worker.ended;
  expect(code).not.toBe(0);
  expect(stderr).toContain("none.env");
});

test("worker --watch: the debugger's port belongs to the process that runs the tasks", async () => {
  await using sandbox = await makeSandbox();
  const tasks = `import { url } from "node:inspector";
    import { defineTask } from "${INDEX}";
    export const job = defineTask({ name: "job", run: () => {} });
    console.log("debugger", url());`;
  await save(sandbox, "tasks.mjs", tasks);
  const port = await freePort();
  const env = { NODE_OPTIONS: `--inspect=127.0.0.1:${port}` };
  const worker = sandbox.startWith({ env }, ["worker", "--app", "tasks.mjs", "--watch"]);
  const line = await worker.line("stdout", (each) => each.startsWith("debugger"));
  expect(line).toContain(`ws://127.0.0.1:${port}/`);
  worker.signal("SIGTERM");
  expect(await worker.ended).toMatchObject({ code: 0 });
});

test("worker --watch: a restart is orderly even where a signal kills, as on Windows", async () => {
  await using sandbox = await makeSandbox();
  const signalsKill = `import { ChildProcess } from "node:child_process";
    const { kill } = ChildProcess.prototype;
    ChildProcess.prototype.kill = function () { return kill.call(this, "SIGKILL"); };`;
  const tasks = (version: number) => `import { defineTask } from "${INDEX}";
    export const job = defineTask({ name: "job", run() {} });
    process.on("SIGTERM", (name) => console.log("heard", name));
    console.log("loaded ${version}");`;
  await save(sandbox, "signals-kill.mjs", signalsKill);
  await save(sandbox, "tasks.mjs", tasks(1));
  const env = { NODE_OPTIONS: "--import=./signals-kill.mjs" };
  const worker = sandbox.startWith({ env }, ["worker", "--app", "tasks.mjs", "--watch"]);
  await worker.line("stdout", (line) => line.includes("worker started"));
  await save(sandbox, "tasks.mjs", tasks(2));
  await worker.line("stdout", (line) => line === "loaded 2");
  worker.signal("SIGTERM");
  const { code, stdout, stderr } = await worker.ended;
  expect(stdout).toMatch(/heard SIGTERM.*worker stopped.*loaded 2/s);
  expect(stderr).not.toContain("The worker exited");
  expect(code).toBe(0);
});

test("worker --watch: a terminal shows the story of an isolated task", async () => {
  await using sandbox = await makeSandbox();
  const tasks = `import { defineTask } from "${INDEX}";
    export const job = defineTask({
      name: "job", isolate: "thread", run: (_, ctx) => ctx.log("from a thread"),
    });`;
  await save(sandbox, "tasks.mjs", tasks);
  const NODE_OPTIONS = "--import=data:text/javascript,process.stdout.isTTY=true";
  const env = { NODE_OPTIONS, NO_COLOR: "1" };
  const worker = sandbox.startWith({ env }, ["worker", "--app", "tasks.mjs", "--watch"]);
  await worker.line("stdout", (line) => line.includes("worker started"));
  await sandbox.within((app) => app.tasks.enqueue("job"));
  await worker.line("stdout", (line) => /succeeded|attempt finished|failed/.test(line));
  worker.signal("SIGTERM");
  const story = (await worker.ended).stdout.match(/(?<=INFO {2}job {2}).*(?= {2}id=)/g);
  expect(story).toEqual(["started", "log: from a thread", "succeeded"]);
});

test("--watch ends a child that is stuck before the command begins", async () => {
  await using project = await makeProject({
    "tasks.js": "",
    "preload.js": `if (process.env.ETASK_WATCHED) {
      console.log("stuck");
      await new Promise((resolve) => setTimeout(resolve, 20_000));
      console.log("outlived its stop");
    }`,
  });
  const env = { NODE_OPTIONS: "--import ./preload.js" };
  const watcher = project.start("worker --app tasks.js --watch", env);
  await watcher.line("stdout", (line) => line === "stuck");
  watcher.signal("SIGTERM");
  expect((await watcher.ended).stdout).not.toContain("outlived");
});
