/** The global option `--app`. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox, type Sandbox } from "./command.ts";

const LIBRARY = new URL("../../../dist/index.js", import.meta.url).href;

async function writeModule({ directory }: Sandbox, source: string): Promise<string> {
  const file = join(directory, "app.mjs");
  await writeFile(file, `import { createApp } from "${LIBRARY}";\n${source}`);
  return file;
}

test("--app: read commands and doctor use the app's store", async () => {
  await using sandbox = await makeSandbox();
  await using own = await makeSandbox();
  await own.within((app) => app.tasks.enqueue("x", undefined, { id: "mine", queue: "own" }));
  const options = JSON.stringify({ store: own.store });
  const file = await writeModule(sandbox, `export const app = createApp(${options});`);
  const said = async (...args: string[]) => (await sandbox.etask("--app", file, ...args)).stdout;
  expect(await said("tasks", "list")).toContain("mine");
  expect(await said("queues", "list")).toContain("own");
  expect(await said("doctor")).toContain("No live worker serves queue own");
});

test.each([
  ['createApp({ stroe: "embedded:x" }); await new Promise(setImmediate)', 'no option "stroe"'],
  ["() => {}", "its export app is not the result of createApp()"],
])("--app: `export const app = %s` is a usage error", async (app, message) => {
  await using sandbox = await makeSandbox();
  const file = await writeModule(sandbox, `export const app = ${app};`);
  const { code, stderr } = await sandbox.etaskWith({}, "tasks", "list", "--app", file);
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});

const STAMPED = `
  import { defineTask } from "${LIBRARY}";
  export const task = defineTask({ name: "t", run: () => {} });
  const stamp = { enqueue: (_call, next) => next({ stamped: "yes" }) };`;

test.each([
  "export const app = createApp({ tasks: [task], middleware: [stamp] });",
  "export const middleware = [stamp];",
])("--app: enqueue and the HTTP API run the middleware of `%s`", async (line) => {
  await using sandbox = await makeSandbox();
  const file = await writeModule(sandbox, `${STAMPED}\n${line}`);
  await sandbox.etask("enqueue", "t", "--id", "with", "--app", file);
  await sandbox.etask("enqueue", "t", "--id", "without");
  const dashboard = sandbox.start("dashboard", "--port", "0", "--no-auth", "--json", "--app", file);
  const { url } = JSON.parse(await dashboard.line("stdout", (each) => each.includes("url")));
  const { status } = await fetch(`${url}api/tasks.enqueue`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ name: "t", id: "http" }),
  });
  expect(status).toBe(200);
  const listed = await sandbox.within((app) => app.tasks.list());
  const stamps = listed.items.map(({ id, headers }) => [id, headers.stamped]);
  expect(Object.fromEntries(stamps)).toEqual({ with: "yes", without: undefined, http: "yes" });
  expect(stamps).toHaveLength(3);
});
