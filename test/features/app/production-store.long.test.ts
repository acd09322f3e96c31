/** The stores that a process with `NODE_ENV=production` refuses, at each entrance. */
import { existsSync, realpathSync, rmSync } from "node:fs";
import { expect, test } from "vitest";
import { makeProject, type ProjectFiles } from "../cli/project.ts";

const PRODUCTION = { NODE_ENV: "production" };
const NO_STORE = "NODE_ENV is production, but no store is configured. Pass";
const OTHER_STORE = ".env.production sets another ETASK_STORE";

const tasksWith = (app: string) => `import "etask/env";
  import { createApp, defineTask } from "etask";
  export const mail = defineTask({ name: "mail", run() {} });
  ${app}`;
const PROJECT = {
  "package.json": { type: "module", etask: { app: "tasks.js", envFiles: [".env"] } },
  "tasks.js": tasksWith("export const app = createApp({ tasks: [mail] });"),
  "awaited.js": tasksWith("export const app = await createApp({ tasks: [mail] });"),
  "no-app.js": tasksWith(""),
  "producer.js": 'import { mail } from "./tasks.js"; await mail.delay();',
  "bullmq.js": `import { app } from "./tasks.js";
    import { Queue, useApp } from "etask/bullmq";
    useApp(app);
    await new Queue("mail").add("send", {});`,
  "agent.js": `import "etask/env";
    import { serveAgent } from "etask/tasks/rpc";
    await (await serveAgent({ name: "node-1", methods: { ping() {} } })).stop();`,
};
const TWO_STORES = {
  ".env": "ETASK_STORE=embedded:local",
  ".env.production": "ETASK_STORE=embedded:real",
};

const open = (files: ProjectFiles = {}) => makeProject({ ...PROJECT, ...files });
type Project = Awaited<ReturnType<typeof open>>;

/** The folders of stores that exist. */
const storesOf = (project: Project) =>
  [".etask", "local", "real"].filter((name) => existsSync(project.path(name)));

/** Runs a program or a command, which must fail, and returns its stderr. */
async function refusalOf(project: Project, entrance: string): Promise<string> {
  const isProgram = /^\S+\.js$/.test(entrance);
  const { code, stderr } = isProgram
    ? await project.node(entrance, PRODUCTION).catch((error) => error)
    : await project.etask(entrance, PRODUCTION);
  expect(code, stderr).toBe(isProgram ? 1 : 2);
  return stderr;
}

test.each([
  "awaited.js",
  "producer.js",
  "bullmq.js",
  "agent.js",
  "enqueue mail",
  "enqueue mail --app no-app.js",
  "worker --until-empty",
  "worker --until-empty --app no-app.js",
  "tasks list --app awaited.js",
  "beat",
  "agent --name node-1 --method ping=true",
  "queues pause default",
  "doctor --selftest",
])("production: %s neither creates the default folder, nor ignores .env.production", async (it) => {
  await using unnamed = await open();
  expect(await refusalOf(unnamed, it)).toContain(NO_STORE);
  expect(storesOf(unnamed)).toEqual([]);
  await using overridden = await open(TWO_STORES);
  expect(await refusalOf(overridden, it)).toContain(OTHER_STORE);
  expect(storesOf(overridden)).toEqual([]);
});

test.each(["enqueue mail", "beat", "agent --name node-1 --method ping=true"])(
  "production: without an app module, %s is refused too",
  async (command) => {
    await using project = await makeProject({});
    expect(await refusalOf(project, command)).toContain(NO_STORE);
  },
);

test("production: a worker outside its project does not create that project's folder", async () => {
  const nested = Object.entries(PROJECT).map(([path, text]) => [`web/${path}`, text]);
  await using project = await makeProject(Object.fromEntries(nested));
  rmSync(project.path("package.json"));
  const refusal = await refusalOf(project, "worker --until-empty --app web/awaited.js");
  expect(refusal).toContain(`embedded:${realpathSync(project.path("web"))}/.etask`);
});

test("production: the setting that the refusal names opens the project's folder", async () => {
  await using project = await open({ "src/empty": "" });
  const { stderr } = await project.etask("enqueue mail", PRODUCTION, "src");
  const [, ETASK_STORE] = /ETASK_STORE=(embedded:\S+)/.exec(stderr) ?? [];
  const named = await project.etask("enqueue mail", { ...PRODUCTION, ETASK_STORE }, "src");
  expect([named.code, storesOf(project)]).toEqual([0, [".etask"]]);
});

test("production: a default folder that has tasks opens only with the printed setting", async () => {
  await using project = await open();
  await project.node("producer.js", { NODE_ENV: "development" });
  const ETASK_STORE = `embedded:${realpathSync(project.path(".etask"))}`;
  for (const it of ["producer.js", "agent.js", "worker --until-empty", "tasks list"]) {
    expect(await refusalOf(project, it)).toContain(`set ETASK_STORE=${ETASK_STORE}`);
  }
  const doctor = await project.etask("doctor", PRODUCTION);
  expect((doctor.stdout + doctor.stderr).replace(/\s+/g, " ")).toContain(NO_STORE);
  await project.node("producer.js", { ...PRODUCTION, NEXT_PHASE: "phase-production-build" });
  const { stdout } = await project.etask("tasks list", { ...PRODUCTION, ETASK_STORE });
  expect(stdout.match(/pending/g)).toHaveLength(1);
});

test.each(["tasks list", "doctor"])(
  "production: %s says why there is no store",
  async (command) => {
    await using project = await open();
    const { code, stdout, stderr } = await project.etask(command, PRODUCTION);
    expect([code, storesOf(project)]).toEqual([0, []]);
    expect((stdout + stderr).replace(/\s+/g, " ")).toContain(NO_STORE);
  },
);

test("production: next build uses memory, and leaves no folder for the server", async () => {
  await using project = await open();
  await project.node("producer.js", { ...PRODUCTION, NEXT_PHASE: "phase-production-build" });
  expect(storesOf(project)).toEqual([]);
});

test.each([
  ["--env-file .env.production", {}],
  ["--store embedded:real", {}],
  ["--app tasks.js", { ETASK_STORE: "embedded:real" }],
  ["--app own.js", {}],
])("production: enqueue %s with %j names its store, and is accepted", async (flag, env) => {
  const own = tasksWith('export const app = createApp({ tasks: [mail], store: "embedded:real" });');
  await using project = await open({ ...TWO_STORES, "own.js": own });
  const { code } = await project.etask(`enqueue mail ${flag}`, { ...PRODUCTION, ...env });
  expect([code, storesOf(project)]).toEqual([0, ["real"]]);
});

test("production: an app that a handler creates shares the worker's --store", async () => {
  await using project = await open({
    "nested.js": `import { createApp, defineTask } from "etask";
      export const nest = defineTask({ name: "nest", run: async () => (await createApp()).close() });`,
  });
  const etask = (command: string) => project.etask(`${command} --store embedded:real`, PRODUCTION);
  await etask("enqueue nest");
  await etask("worker --until-empty --app nested.js");
  expect((await etask("tasks list")).stdout).toContain("succeeded");
});
