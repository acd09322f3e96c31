/** What a new process loads and asks until its first enqueue, with the built package. */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { startPostgres } from "../../support/postgres-server.ts";

const FILES_MAX = 16;
const CHARACTERS_MAX = 1_790_000;
/** The connection's settings with the check of the schema, the layout, and the commit. */
const STATEMENTS = 3;

/** Lists the scripts that the main thread has compiled, as ES modules or as CommonJS. */
const SCRIPTS = `
  import { Session } from "node:inspector";
  function scripts() {
    const [session, paths] = [new Session(), []];
    session.connect();
    session.on("Debugger.scriptParsed", ({ params: { url } }) => paths.push(url));
    session.post("Debugger.enable");
    return paths.map((url) => decodeURI(url.replace("file://", "")));
  }`;

const PRODUCER = `${SCRIPTS}
  import { createApp, defineTask } from "etask";
  import pg from "pg";
  const counts = { connect: 0, query: 0 };
  // A slow machine also reaches the store's first tick, which is due 500 ms after it has opened.
  const tickAt = performance.now() + 500;
  const isTimelyTick = (sql) => /\\.tend\\(/.test(sql?.text ?? sql) && performance.now() >= tickAt;
  for (const name of Object.keys(counts)) {
    const original = pg.Client.prototype[name];
    pg.Client.prototype[name] = function (...args) {
      if (!isTimelyTick(args[0])) counts[name] += 1;
      return original.apply(this, args);
    };
  }
  const job = defineTask({ name: "job", run() {} });
  createApp({ store: process.argv[2], tasks: [job] });
  await job.delay();
  console.log(JSON.stringify({ counts, scripts: scripts() }));`;

const WORKER = `${SCRIPTS}
  import { createApp, defineTask } from "etask";
  const job = defineTask({ name: "job", run: (_input, ctx) => ctx.step("step", () => 42) });
  createApp({ store: "memory:", tasks: [job], logger: false }).then(async (app) => {
    await app.createWorker().start();
    const result = await (await job.delay()).result();
    await app.close();
    console.log(JSON.stringify({ result, scripts: scripts() }));
  });`;

let project: string;

beforeAll(async () => {
  project = await mkdtemp(join(tmpdir(), "etask-cold-start-"));
  // A package that does not say what it is, is CommonJS.
  await writeFile(join(project, "package.json"), "{}");
  await mkdir(join(project, "node_modules"));
  await symlink(ROOT, join(project, "node_modules/etask"));
  await symlink(join(ROOT, "node_modules/pg"), join(project, "node_modules/pg"));
});

afterAll(() => rm(project, { recursive: true }));

async function run(...args: string[]): Promise<{ scripts: string[] }> {
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: ROOT });
  return JSON.parse(stdout);
}

const isOurs = (path: string) => path.startsWith(join(ROOT, "dist/"));

test("a producer loads a few files without the worker, and runs three statements", async () => {
  await using server = await startPostgres();
  const program = join(project, "producer.mjs");
  await writeFile(program, PRODUCER);
  await run(program, server.url);
  const { scripts, ...rest } = await run(program, server.url);
  expect(rest).toEqual({ counts: { connect: 1, query: STATEMENTS } });

  const packages = scripts.flatMap((path) => /.*node_modules\/([^/]+)/.exec(path)?.[1] ?? []);
  const besidePg = packages.filter((name) => !/^(pg|postgres-|xtend|split2)/.test(name));
  expect([...new Set(besidePg)].sort()).toEqual(["croner", "ulid"]);

  const texts = await Promise.all(scripts.filter(isOurs).map((path) => readFile(path, "utf8")));
  const text = texts.join("");
  expect(text.match(/from "node:(https?|http2|zlib|v8)"/g)).toBeNull();
  // The bundler writes the path of each module above it.
  const folders = new Set(text.match(/(?<=^\/\/ \.cache\/modules[^/]*\/).*(?=\/)/gm));
  expect(folders).toContain("broker/enqueue");
  expect([...folders].filter((name) => /^worker\/(steps\/kinds|peers)|etcd/.test(name))).toEqual(
    [],
  );
  expect(text.match(/function (runLeader|logFindings)\(/g)).toBeNull();
  expect(texts.length).toBeLessThanOrEqual(FILES_MAX);
  expect(text.length).toBeLessThan(CHARACTERS_MAX);
});

test("a worker that tsx compiles to CommonJS loads the rest into the same copy of etask", async () => {
  const program = join(project, "worker.ts");
  await writeFile(program, WORKER);
  const { scripts, ...rest } = await run(join(ROOT, "node_modules/tsx/dist/cli.mjs"), program);
  expect(rest).toEqual({ result: 42 });
  const files = scripts.filter(isOurs).map((path) => basename(path));
  expect(files).toContain("index.js");
  expect(files).toEqual([...new Set(files)]);
});
