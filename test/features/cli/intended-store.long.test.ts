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
  [{ ".env.production": OTHER }, { NODE_ENV: "production" }, ".env.production sets another"],
  [
    { ".env": `A=secret\n${SHOP}`, ".env.development": `ETASK_STORE=embedded:\${A}` },
    {},
    "another",
  ],
  [{ ".env.production": OTHER }, {}],
  [{ ".env.development": OTHER }, { ETASK_STORE: "embedded:shop" }],
  [{ ".env": SHOP, ".env.development": OTHER, ".env.development.local": `${SHOP}/` }, {}],
  [{ ".env.development": "ETASK_STORE=embedded:./.etask" }, {}],
  [{ ".env.development": 'ETASK_STORE="open', ".env.development.local/folder": "" }, {}],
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

const WORKSPACE = {
  "package.json": { type: "module", workspaces: ["packages/*"] },
  "packages/tasks/package.json": RECORD,
  "packages/tasks/tasks.js": tasksWith(""),
  "server.js": serverOf("./packages/tasks/tasks.js"),
};
const PNPM = {
  "package.json": { type: "module" },
  "pnpm-workspace.yaml": "packages: [packages/*]",
};
const BY_OPTION = { "packages/tasks/tasks.js": tasksWith("store: process.env.SHOP_URL") };

test.each<[object, object, string?]>([
  [{ "packages/tasks/.env": OTHER }, {}, "tasks/package.json records uses another store"],
  [{ ...PNPM, "packages/tasks/.env": OTHER }, {}, "uses another store"],
  [{ "packages/tasks/.etask/.gitignore": "*" }, {}, "uses another store"],
  [{ ...BY_OPTION, "packages/tasks/.env": "SHOP_URL=embedded:secret" }, {}, "their SHOP_URL"],
  [{ ...BY_OPTION, "packages/tasks/.env": "CITY=Rome" }, {}],
  [{ "packages/tasks/.env": OTHER }, { ETASK_STORE: "embedded:.etask" }],
  [{ "fixtures/a/package.json": RECORD, "fixtures/a/.env": OTHER }, {}],
  [{ "packages/broken/package.json": { etask: { envFiles: 7 } } }, {}],
])("a workspace: with %j and %j, the warning is %s", async (files, env, warning) => {
  await using project = await makeProject({ ...WORKSPACE, ...files });
  expectWarning(await project.node("server.js", env), warning);
});

test("a workspace: a command is warned, unless it has an app of its own", async () => {
  const other = { "packages/other/package.json": RECORD, "packages/other/.env": OTHER };
  await using project = await makeProject({ ...WORKSPACE, ...other });
  expectWarning(await project.etask("enqueue mail --app packages/tasks/tasks.js"), undefined);
  expect((await project.etask("enqueue mail")).stderr).toContain("uses another store");
});

test("a server that does not load its recorded files is told to", async () => {
  const tasks = tasksWith("").replace('import "etask/env";', "");
  await using project = await makeProject({ ...PROJECT, "tasks.js": tasks, ".env": OTHER });
  expectWarning(await project.node("server.js"), 'begin the app module with import "etask/env"');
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
  ["", { NODE_ENV: "production" }, ".etask", "no store is configured"],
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
