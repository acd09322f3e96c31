import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { APP, makeSandbox, type Sandbox } from "./command.ts";

/** A project `shop`, and a folder `home` in which a supervisor starts its worker. */
async function makeShop({ directory }: Sandbox) {
  const [shop, home] = [join(directory, "shop"), join(directory, "home")];
  for (const folder of [shop, home]) await mkdir(folder);
  await writeFile(join(shop, "package.json"), "{}");
  const app = join(shop, "tasks.mjs");
  await writeFile(app, `export * from ${JSON.stringify(pathToFileURL(APP))};`);
  return { shop, home, app };
}

const isStart = (line: string) => line.includes("worker started");
const isWarning = (line: string) => line.includes('"level":"warn"');

test("worker: started outside any project, it serves the project of --app", async () => {
  await using sandbox = await makeSandbox();
  const { shop, home, app } = await makeShop(sandbox);
  const worker = sandbox.startWith({ cwd: home, env: { ETASK_STORE: "" } }, [
    "worker",
    "--app",
    app,
  ]);
  expect(await worker.line("stdout", isStart)).toContain(`embedded:${shop}/.etask`);
  expect(existsSync(join(home, ".etask"))).toBe(false);
});

test.each([
  ["has a store", "home/.etask", "", ".etask"],
  ["is another project", "home/package.json", "", ".etask"],
  ["changes the meaning of ETASK_STORE", "shop/data", "embedded:./data", "data"],
])("worker: warns if the working directory %s", async (_, made, ETASK_STORE, store) => {
  await using sandbox = await makeSandbox();
  const { shop, home, app } = await makeShop(sandbox);
  const path = join(sandbox.directory, made);
  await (made.endsWith(".json") ? writeFile(path, "{}") : mkdir(path));
  const worker = sandbox.startWith({ cwd: home, env: { ETASK_STORE } }, ["worker", "--app", app]);
  await worker.line("stdout", isStart);
  worker.signal("SIGTERM");
  expect((await worker.ended).stdout.split("\n").filter(isWarning)).toEqual([
    expect.stringMatching(`store ${home}/${store} .* ETASK_STORE=embedded:${shop}/${store}"`),
  ]);
});

test("worker: takes its store from an env file of PowerShell, in the home folder", async () => {
  await using sandbox = await makeSandbox();
  const { shop, home, app } = await makeShop(sandbox);
  const text = "\ufeffETASK_STORE=embedded:~/queue\r\nHOME=/nowhere\r\n";
  await writeFile(join(shop, ".env"), Buffer.from(text, "utf16le"));
  const env = { HOME: home, ETASK_STORE: undefined as never };
  const args = ["worker", "--app", app, "--env-file", ".env"];
  await sandbox.startWith({ cwd: shop, env }, args).line("stdout", isStart);
  expect([join(home, "queue"), join(shop, "~")].map(existsSync)).toEqual([true, false]);
});

test("store: a folder named ~ that holds the store of an earlier version is not passed by", async () => {
  await using sandbox = await makeSandbox();
  await mkdir(join(sandbox.directory, "~/queue"), { recursive: true });
  const options = { env: { HOME: join(sandbox.directory, "home") } };
  const refused = await sandbox.etaskWith(options, "enqueue", "a", "--store", "embedded:~/queue");
  expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining("embedded:./~/queue") });
  const named = await sandbox.etaskWith(options, "enqueue", "a", "--store", "embedded:./~/queue");
  expect(named.code).toBe(0);
});

test("worker: its JSON log escapes what a terminal would obey", async () => {
  await using sandbox = await makeSandbox();
  const store = `embedded:${sandbox.directory}/a\u009b2J\u2028b`;
  const worker = sandbox.start("worker", "--app", APP, "--store", store);
  expect(await worker.line("stdout", isStart)).toContain("a\\u009b2J\\u2028b");
});

test("program: warns if it is started outside its project, and only then", async () => {
  await using sandbox = await makeSandbox();
  const { shop, home } = await makeShop(sandbox);
  const script = join(shop, "program.mjs");
  const etask = JSON.stringify(pathToFileURL(join(ROOT, "dist/index.js")));
  await writeFile(script, `import { createApp } from ${etask}; await (await createApp()).close();`);
  const said = (cwd: string) =>
    spawnSync(process.execPath, [script], { cwd, env: {}, encoding: "utf8" }).stderr;
  expect(said(shop)).toBe("");
  expect(said(home)).toContain(`ETASK_STORE=embedded:${shop}/.etask`);
});
