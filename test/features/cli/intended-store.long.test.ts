/** Warnings that a process probably uses another store than the others of its project. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import { makeProject } from "./project.ts";

const RECORD = { type: "module", etask: { app: "tasks.js", envFiles: [".env.local", ".env"] } };
const tasksWith = (options: string) => `import "etask/env";
  import { createApp, defineTask } from "etask";
  export const mail = defineTask({ name: "mail", run() {} });
  export const app = createApp({ tasks: [mail], ${options} });`;
const serverOf = (tasks: string) => `import { app, mail } from "${tasks}";
  import { createApp } from "etask";
  await mail.delay();
  await mail.delay();
  await app.close();
  await (await createApp({})).close();`;
const PROJECT = {
  "package.json": RECORD,
  "tasks.js": tasksWith(""),
  "server.js": serverOf("./tasks.js"),
};
const SHOP = "ETASK_STORE=embedded:shop";
const OTHER = "ETASK_STORE=embedded:secret";

function expectWarning(output: { stdout: string; stderr: string }, warning: string | undefined) {
  const lines = output.stderr.split("\n").filter(Boolean);
  expect(lines).toEqual(warning === undefined ? [] : [expect.stringContaining(warning)]);
  expect(output.stderr).not.toContain("secret");
  expect(output.stdout).not.toContain("store");
}

test.each<[Record<string, string>, object, string?]>([
  [{ ".env.development.local": OTHER }, {}, ".env.development.local sets another"],
  [{ ".env.staging": OTHER }, { NODE_ENV: "staging" }, ".env.staging sets another"],
  [
    { ".env": `A=secret\n${SHOP}`, ".env.development": `ETASK_STORE=embedded:\${A}` },
    {},
    "another",
  ],
  [{ ".env.production": OTHER }, {}],
  [{ ".env.development": OTHER }, { ETASK_STORE: "embedded:shop" }],
  [{ ".env": SHOP, ".env.development": OTHER, ".env.development.local": `${SHOP}/` }, {}],
  [{ ".env.development": "ETASK_STORE=embedded:./.etask" }, {}],
  [{ ".env.development": 'ETASK_STORE="open', ".env.development.local/folder": "" }, {}, "another"],
])("the file of a mode: with %j and %j, the warning is %s", async (files, env, warning) => {
  await using project = await makeProject({ ...PROJECT, ...files });
  expectWarning(await project.node("server.js", env), warning);
  expectWarning(await project.etask("enqueue mail", { NODE_ENV: "", ...env }), warning);
});

test("the file of a mode: --store, --env-file and a pipe get no warning", async () => {
  await using project = await makeProject({ ...PROJECT, ".env.development": SHOP });
  execFileSync("mkfifo", [project.path(".env.development.local")]);
  for (const flag of ["--store embedded:a --app tasks.js", "--env-file .env.development"]) {
    expectWarning(await project.etask(`enqueue mail ${flag}`, { NODE_ENV: "" }), undefined);
  }
});

test.each<[string, string, object, string?]>([
  [OTHER, "", {}, "A test enqueued mail into the store that ETASK_STORE names"],
  ["URL=embedded:secret", "store: process.env.URL", {}, "the store that URL names"],
  [`${SHOP}\nTEST_URL=embedded:test`, "store: process.env.TEST_URL", {}],
  [SHOP, "", { ETASK_STORE: "embedded:test" }],
  [`A=shop\nETASK_STORE=embedded:\${A}`, "", { A: "test" }],
  ["ETASK_STORE=memory:", "", {}],
])("a test: with %j, { %s } and %j, the warning is %s", async (text, options, env, warning) => {
  const server = PROJECT["server.js"].replace("createApp({})", 'createApp({ store: "memory:" })');
  const files = { "tasks.js": tasksWith(options), "server.js": server, ".env": text };
  await using project = await makeProject({ ...PROJECT, ...files });
  expectWarning(await project.node("server.js", { VITEST: "true", ...env }), warning);
});

test.each<[string, object, string, string?]>([
  ["", {}, ".etask"],
  ["", { ETASK_STORE: "embedded:shop" }, "shop"],
  ["", { DATABASE_URL: "file:shop.db" }, ".etask", "no store is configured"],
  ["store: DEFAULT_STORE", { ETASK_STORE: "embedded:shop" }, ".etask"],
])("serveAgent({ %s }) with %j uses %s", async (options, env, folder, warning) => {
  await using project = await makeProject({
    "agent.js": `import { DEFAULT_STORE } from "etask";
      import { serveAgent } from "etask/tasks/rpc";
      await (await serveAgent({ name: "node-1", methods: { ping() {} }, ${options} })).stop();`,
  });
  expectWarning(await project.node("agent.js", env), warning);
  expect([".etask", "shop"].filter((name) => existsSync(project.path(name)))).toEqual([folder]);
});

test("--store takes the place of a recorded store that cannot be expanded", async () => {
  await using project = await makeProject({ ...PROJECT, ".env": `ETASK_STORE=\${UNSET}` });
  expect((await project.etask("enqueue mail")).stderr).toContain("cannot be expanded");
  expectWarning(await project.etask("enqueue mail --store embedded:a --app tasks.js"), undefined);
});
