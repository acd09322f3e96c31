import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { run } from "../../../scripts/setup.mjs";
import { readPages } from "../docs/pages.ts";
import { type Generated, generate, nestApp, nextApp, svelteKitApp } from "./generated.ts";
import { type Frameworks, INSTALL_MS_MAX, installFrameworks } from "./installed.ts";
import { createMonorepo, type Monorepo, WORKER_ONLY } from "./monorepo.ts";
import { POLLING, Terminals, tryRoutes } from "./running.ts";
import { addFiles, type Section, sectionOf, writeFiles } from "./sections.ts";
import { WebApp } from "./web-app.ts";

// What the page on frameworks shows runs as it stands there, with the frameworks themselves.

let frameworks: Frameworks;

beforeAll(async () => {
  frameworks = await installFrameworks();
}, INSTALL_MS_MAX);

/** The first block of a page that contains `text`. */
function blockOf(name: string, text: string): string {
  const page = readPages().find(({ path }) => path === `docs/${name}.md`);
  const block = page?.blocks.find((each) => each.text.includes(text));
  if (!block) throw new Error(`No block of docs/${name}.md contains ${text}.`);
  return block.text;
}

/** Replaces a placeholder in a file that a generator has written. */
async function fillIn(file: string, placeholder: string, text: string): Promise<void> {
  const generated = await readFile(file, "utf8");
  expect(generated).toContain(placeholder);
  await writeFile(file, generated.replace(placeholder, text));
}

/** A new project as the guide on tasks sets it up, with a section and the shared tasks. */
async function project(name: string, files: Section["files"]): Promise<string> {
  const folder = join(frameworks.folder, name.toLowerCase().replaceAll(" ", "-"));
  const shared = { "package.json": '{ "type": "module" }', ...sectionOf().files };
  await writeFiles(folder, { ...shared, ...files });
  await new Terminals(folder).run(["tsc", "--init"]);
  await fillIn(join(folder, "tsconfig.json"), '"types": []', blockOf("guides/tasks", '"types"'));
  return folder;
}

test.each(["Express", "Fastify", "Hono"])(
  "frameworks: %s serves, and ends when it is told to",
  async (name) => {
    const section = sectionOf(name);
    const folder = await project(name, section.files);
    const port = await freePort();
    await using terminals = new Terminals(folder, { PORT: String(port) });
    await terminals.run(["tsc", "--noEmit"]);
    for (const command of [...sectionOf().commands, ...section.commands]) terminals.start(command);
    await tryRoutes(`http://127.0.0.1:${port}`, terminals);
    expect(await terminals.stop(), terminals.text).toEqual([0, 0]);
  },
);

/** Tasks that use what only Next provides: its marker for servers, its alias and its variables. */
const NEXT_TASKS = `
  import "server-only";
  import { defineTask } from "etask";
  import { size } from "@/lib/size";
  export const shrink = defineTask({
    name: "photo.shrink",
    isolate: "thread",
    run: ({ file }: { file: string }) => [process.env.CITY, size, file].join("-"),
  });
`;

/** An app that would store its schedule as soon as the build imports it. */
const SCHEDULING_ROUTE = `
  import { createApp, defineSchedule, defineTask } from "etask";
  const task = defineTask({ name: "bill", run() {} });
  createApp({ tasks: [task], schedules: [defineSchedule({ name: "bill", task, every: "1d" })] });
  export const POST = () => new Response();
`;

test(
  "frameworks: a project of create-next-app goes from etask init to a stopped server",
  async () => {
    const size = (text: string) => ({ "lib/size.ts": `export const size = "${text}";` });
    await using shop = await generate(frameworks, nextApp("npm"));
    const web = new WebApp(shop.folder);
    await web.setUp();
    await web.tryStarter(await web.init("Next.js", "tasks.ts"), "tasks.ts");
    await web.develop(async (terminals) => {
      const enqueue = ["etask", "enqueue", "photo.shrink", "--input", '{"file":"a"}', "--wait"];
      const result = () => terminals.run(enqueue);
      const files = { ".env.local": "CITY=Rome\n", "tasks.ts": NEXT_TASKS };
      await addFiles(shop.folder, { ...size("tiny"), ...files });
      await expect.poll(result, POLLING).toContain("Rome-tiny-a");
      await addFiles(shop.folder, size("huge"));
      await expect.poll(result, POLLING).toContain("Rome-huge-a");
    });
    await web.copyTasks("tasks.ts");
    await web.build({ "app/bill/route.ts": SCHEDULING_ROUTE });
    expect(await web.serve("node_modules/.bin/next")).toEqual([0, 143]);
  },
  INSTALL_MS_MAX,
);

test(
  "frameworks: a project of sv create goes from etask init to a stopped server",
  async () => {
    await using shop = await generate(frameworks, svelteKitApp());
    const web = new WebApp(shop.folder);
    await web.setUp();
    await web.tryStarter(await web.init("SvelteKit", "src/tasks.ts"), "src/tasks.ts");
    await web.develop();
    // To prerender a page, the build runs the hooks, and with them the recipe for hot reload.
    await web.build({
      "src/worker.ts": sectionOf("Hot reload").files["worker.ts"] ?? "",
      "src/hooks.server.ts": 'import "./worker";',
      "src/routes/+page.ts": "export const prerender = true;",
    });
    await new Terminals(shop.folder).run(["svelte-check"]);
    expect(await web.serve("node")).toEqual([0, 0]);
  },
  INSTALL_MS_MAX,
);

/** Adds the options that the section on bundlers gives to those of create-next-app. */
async function configureStandalone(folder: string): Promise<void> {
  const lines = blockOf("guides/frameworks", 'output: "standalone"').split("\n");
  const options = lines.filter((line) => line.startsWith("  ")).join("\n");
  await fillIn(join(folder, "next.config.ts"), "/* config options here */", options);
}

/** Prints the files that `next build --webpack` would copy, without the time of another build. */
const WEBPACK_TRACE = `
  require("next/dist/compiled/@vercel/nft")
    .nodeFileTrace(["node_modules/etask/dist/index.js"])
    .then(({ fileList }) => console.log([...fileList].join(" ")));
`;

/** Needs the files of the dashboard's page, which no module imports. */
const DASHBOARD_ROUTE = `
  import { createDashboard } from "etask/dashboard";
  import { app } from "@/tasks";
  const dashboard = createDashboard(app, { authorize: () => "all" });
  export const GET = dashboard.fetch;
`;

test(
  "frameworks: the standalone server of Next, installed by pnpm, runs without its project",
  async () => {
    const files = { "app/etask/[[...path]]/route.ts": DASHBOARD_ROUTE };
    await using shop = await generate(frameworks, nextApp("pnpm"), "pnpm", files);
    await configureStandalone(shop.folder);
    const web = new WebApp(shop.folder);
    expect(await web.init("Next.js", "tasks.ts")).toContain("pnpm run worker");
    await web.copyTasks("tasks.ts");
    await new Terminals(shop.folder, { NEXT_TELEMETRY_DISABLED: "1" }).run(["next", "build"]);
    const traced = await new Terminals(shop.folder).run(["node", "-e", WEBPACK_TRACE]);
    for (const file of ["writer-thread.js", "index.html", "dict.txt", "node.napi."]) {
      expect(traced).toContain(`/${file}`);
    }
    const deployed = await project("standalone", {});
    const server = join(shop.folder, "..", "server");
    await rename(join(shop.folder, ".next", "standalone"), server);
    await rm(shop.folder, { recursive: true });

    const port = await freePort();
    const store = `embedded:${join(deployed, "store")}`;
    const env = { PORT: String(port), HOSTNAME: "127.0.0.1", ETASK_STORE: store };
    await using terminals = new Terminals(deployed, env);
    for (const command of sectionOf().commands) terminals.start(command);
    terminals.start(["node", join(server, "server.js")]);
    await tryRoutes(`http://127.0.0.1:${port}`, terminals);
    const page = await fetch(`http://127.0.0.1:${port}/etask`);
    expect(await page.text(), terminals.text).toContain("assets/main-");
    expect(await terminals.stop(), terminals.text).toEqual([0, 143]);
  },
  INSTALL_MS_MAX,
);

test("frameworks: what only enqueues ends, and a worker does it later", async () => {
  const { files, commands } = sectionOf("Only enqueuing");
  const folder = await project("only-enqueuing", files);
  await using terminals = new Terminals(folder);
  await terminals.run(["tsc", "--noEmit"]);
  for (const command of commands) await terminals.run(command);
  for (const command of sectionOf().commands) terminals.start(command);
  const results = async () => {
    const lines = await terminals.run(["etask", "tasks", "list", "--json"]);
    return [...lines.matchAll(/"result":"(.*?)"/g)].map(([, result]) => result);
  };
  await expect.poll(results).toEqual(["small-cat.jpg", "small-dog.jpg"]);
  expect(await terminals.stop(), terminals.text).toEqual([0]);
});

const NPM_WORKSPACE = {
  "package.json": '{ "private": true, "type": "module", "workspaces": ["packages/*"] }',
  "packages/web/package.json": '{ "type": "module", "dependencies": { "@shop/tasks": "*" } }',
  "packages/web/enqueue.ts": `
    import { shrink } from "@shop/tasks";
    const task = await shrink.delay({ file: "cat.jpg" });
    console.log(await task.result({ timeout: "10m" }));
  `,
};

test("frameworks: in a monorepo, the server never loads what only the worker needs", async () => {
  const { files } = sectionOf("A monorepo");
  const folder = await project("monorepo", { ...files, ...WORKER_ONLY, ...NPM_WORKSPACE });
  expect(await run("npm", ["install"], { cwd: folder })).toBe(0);
  await using terminals = new Terminals(folder);
  await terminals.run(["tsc", "--noEmit"]);
  terminals.start(["etask", "worker", "--app", "packages/tasks/tasks.ts"]);
  expect(await terminals.run(["node", "packages/web/enqueue.ts"])).toBe("small-cat.jpg\n");
  expect(terminals.text).toContain("a large library");
  expect(await terminals.stop(), terminals.text).toEqual([0]);
});

describe("a monorepo with pnpm and React Router", () => {
  let monorepo: Monorepo;

  beforeAll(async () => {
    monorepo = await createMonorepo(frameworks);
  }, INSTALL_MS_MAX);

  afterAll(() => monorepo?.[Symbol.asyncDispose]());

  test.each(["development", "built"] as const)(
    "frameworks: the %s server enqueues for the worker of the shared package",
    async (kind) => {
      await using worker = monorepo.startWorker();
      await expect.poll(() => worker.text, POLLING).toContain("worker started");
      await using server = await monorepo.startServer(kind);
      await tryRoutes(server.url, server.terminals);
      expect(worker.text).toContain("a large library");
      expect(server.terminals.text).not.toContain("a large library");
    },
  );

  test("frameworks: without etask in the server's package, the error's advice helps", async () => {
    await monorepo.inWeb("pnpm remove etask");
    await using failing = await monorepo.startServer("built");
    const status = async () => (await fetch(`${failing.url}/tasks/unknown`)).status;
    await expect.poll(status, POLLING).toBe(500);
    const advice = /Add etask to the dependencies in the program's own package\.json.* Vite/;
    await expect.poll(() => failing.terminals.text, POLLING).toMatch(advice);

    await monorepo.inWeb("pnpm add ../../etask-*.tgz");
    await using repaired = await monorepo.startServer("built");
    await repaired.terminals.answers(repaired.url);
  });
});

/** A service that closes its connection as soon as Nest lets it, and is slow to answer. */
const SLOW_SERVICE = `
  class PhotoService {
    open = true;
    async shrink() {
      console.log("the handler waits for the end of the process");
      await new Promise((resolve) => process.once("SIGTERM", () => setTimeout(resolve, 1_000)));
      if (!this.open) throw new Error("The connection is closed.");
      return "small";
    }
    onModuleDestroy() {
      this.open = false;
    }
  }
`;

describe.each([
  ["esm", ["vitest", "run", "--no-color"]],
  ["cjs", ["node", "--experimental-vm-modules", "node_modules/jest/bin/jest.js"]],
] as const)("a project of nest new --type %s", (type, runTests) => {
  const { files, commands } = sectionOf("Nest");
  const [build = [], ...programs] = commands;
  let shop: Generated | undefined;
  let folder: string;

  beforeAll(async () => {
    // The guide says to leave out the extensions with CommonJS.
    const adapt = (text: string) => (type === "cjs" ? text.replaceAll('.js";', '";') : text);
    const adapted = Object.entries(files).map(([path, text]) => [path, adapt(text)]);
    shop = await generate(frameworks, nestApp(type), "pnpm", Object.fromEntries(adapted));
    folder = shop.folder;
    await new Terminals(folder).run(build);
  }, INSTALL_MS_MAX);

  afterAll(() => shop?.[Symbol.asyncDispose]());

  async function startAll(): Promise<{ terminals: Terminals; url: string; probe: string }> {
    const [port, probe] = [await freePort(), await freePort()];
    const terminals = new Terminals(folder, { PORT: `${port}`, PROBE_PORT: `${probe}` });
    for (const command of programs) terminals.start(command);
    return { terminals, url: `http://127.0.0.1:${port}`, probe: `http://127.0.0.1:${probe}` };
  }

  test("frameworks: Nest serves, has probes and a log, and ends when it is told to", async () => {
    const { terminals, url, probe } = await startAll();
    await using _ended = terminals;
    await tryRoutes(url, terminals);
    expect((await fetch(`${probe}/readyz`)).status).toBe(200);
    // Nest ends its server by the signal that it got.
    expect(await terminals.stop(), terminals.text).toEqual([null, 0]);
    for (const said of ["worker started", "attempt finished", "worker stopped"]) {
      expect(terminals.text).toContain(said);
    }
  });

  test("frameworks: a task of Nest that runs at a deployment ends before its services", async () => {
    const service = join(folder, "dist", "photo.service.js");
    const original = await readFile(service, "utf8");
    const exported =
      type === "esm" ? "export { PhotoService };" : "exports.PhotoService = PhotoService;";
    await writeFile(service, SLOW_SERVICE + exported);
    const { terminals, url } = await startAll();
    await using _ended = terminals;
    try {
      await terminals.answers(url);
      await fetch(`${url}/photos/cat.jpg`, { method: "POST" });
      await expect.poll(() => terminals.text).toContain("the handler waits");
      expect(await terminals.stop(), terminals.text).toEqual([null, 0]);
      expect(terminals.text).toMatch(/attempt finished.*succeeded/);
    } finally {
      await writeFile(service, original);
    }
  });

  test("frameworks: the test of a task of Nest passes", async () => {
    await using terminals = new Terminals(folder);
    expect(await terminals.run([...runTests, "shrink"])).toMatch(/Tests:? +1 passed/);
  });
});
