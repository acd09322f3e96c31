import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { type Packed, pack, ROOT, runIn } from "./installed.ts";

// The ways by which people get etask, as they go them: with npm, from its registry, into a folder
// of their own. By git they get what is committed.

const INSTALL_MS_MAX = 600_000;
/** The runners' default of 5 s is too short on a busy machine. */
const TIMEOUT_FLAG = `--testTimeout=${HANG_MS}`;

const TASKS = `
  import { defineTask } from "etask";
  export const double = defineTask({ name: "double", run: (n) => 2 * n });
`;
const PRODUCER = `
  import { createApp } from "etask";
  import { double } from "./tasks.mjs";
  async function main() {
    const app = await createApp({ tasks: [double] });
    const task = await double.delay(21);
    console.log(await task.result({ timeout: ${HANG_MS} }));
    await app.close();
  }
  void main();
`;
const WEBPACK = `
  import webpack from "webpack";
  const output = { path: import.meta.dirname, filename: "bundle.js" };
  const config = { mode: "production", target: "node", entry: "./all-in-one.mjs", output };
  webpack(config, (error, stats) => {
    const { errors, warnings } = stats.toJson({ all: false, errors: true, warnings: true });
    console.log(JSON.stringify([...errors, ...warnings]));
  });
`;
const ALL_IN_ONE = PRODUCER.replace("    const task", "    await app.createWorker().start();\n$&");

let packed: Packed;
const folders: string[] = [];

beforeAll(async () => {
  packed = await pack();
});

afterAll(async () => {
  await packed?.[Symbol.asyncDispose]();
  for (const folder of folders) await rm(folder, { recursive: true, force: true });
});

/** A project into which npm has installed `packages`. */
async function install(...packages: readonly string[]): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "etask-install-"));
  folders.push(folder);
  await writeFile(join(folder, "package.json"), "{}");
  await writeFile(join(folder, "tasks.mjs"), TASKS);
  await writeFile(join(folder, "producer.mjs"), PRODUCER);
  const args = ["install", "--no-audit", "--no-fund", "--loglevel=error", ...packages];
  const installed = await runIn(folder, "npm", args, INSTALL_MS_MAX);
  expect(installed, installed.stderr).toMatchObject({ code: 0 });
  return folder;
}

/** Enqueues a task in one process, works on it in another, and expects the result in the first. */
async function expectMainJob(folder: string): Promise<void> {
  const etask = join(folder, "node_modules", ".bin", "etask");
  const worker = spawn(etask, ["worker", "--app", "tasks.mjs"], { cwd: folder, stdio: "ignore" });
  const ended = once(worker, "exit");
  try {
    const producer = await runIn(folder, process.execPath, ["producer.mjs"], 90_000);
    // It may say that it has to wait for the worker.
    expect(producer, producer.stderr).toMatchObject({ code: 0, stdout: "42\n" });
  } finally {
    worker.kill("SIGTERM");
  }
  expect(await ended).toEqual([0, null]);
}

test.concurrent(
  "install: the packed file does the main job, also in a bundle of webpack",
  async () => {
    const folder = await install(packed.tarball, "webpack@5");
    await expectMainJob(folder);
    await writeFile(join(folder, "all-in-one.mjs"), ALL_IN_ONE);
    await writeFile(join(folder, "build.mjs"), WEBPACK);
    const built = await runIn(folder, process.execPath, ["build.mjs"], INSTALL_MS_MAX);
    expect(built).toEqual({ code: 0, stdout: "[]\n", stderr: "" });
    const bundle = await runIn(folder, process.execPath, ["bundle.js"], 90_000);
    expect(bundle).toEqual({ code: 0, stdout: "42\n", stderr: "" });
  },
  INSTALL_MS_MAX,
);

test.concurrent(
  "install: the git address does the main job, and brings no source maps",
  async () => {
    const folder = await install(`git+file://${ROOT}`);
    await expectMainJob(folder);
    const paths = await readdir(join(folder, "node_modules/etask/dist"), { recursive: true });
    expect(paths.filter((path) => path.endsWith(".map"))).toEqual([]);
  },
  INSTALL_MS_MAX,
);

test.concurrent(
  "install: older TypeScript finds the types from CommonJS",
  async () => {
    const folder = await install(packed.tarball, "typescript@5.0", "@types/node@26");
    const program =
      'import { createApp } from "etask";\nimport { rpcTask } from "etask/tasks/rpc";\n';
    await writeFile(join(folder, "app.ts"), `${program}export const all = [createApp, rpcTask];\n`);
    const tsc = join(folder, "node_modules", "typescript", "bin", "tsc");
    for (const module of ["commonjs", "node16"]) {
      const args = [tsc, "app.ts", "--strict", "--skipLibCheck", "--target", "es2022"];
      const compiled = await runIn(folder, process.execPath, [...args, "--module", module], 90_000);
      expect(compiled).toEqual({ code: 0, stdout: "", stderr: "" });
      const ran = await runIn(folder, process.execPath, ["app.js"]);
      expect(ran).toEqual({ code: 0, stdout: "", stderr: "" });
    }
  },
  INSTALL_MS_MAX,
);

/** Runs the manual's Jest test, and one that imports every subpath, with the optional peers. */
async function expectNoOpenHandles(folder: string): Promise<void> {
  for (const peer of ["ai", "pg", "@opentelemetry"]) {
    await symlink(join(ROOT, "node_modules", peer), join(folder, "node_modules", peer));
  }
  const imports = Object.keys(packed.manifest.exports).map(
    (path) => `test("${path}", () => void require("etask${path.slice(1)}"));`,
  );
  await writeFile(join(folder, "imports.test.cjs"), imports.join("\n"));
  const args = ["node_modules/jest/bin/jest.js", "--detectOpenHandles", TIMEOUT_FLAG, ".test.cjs"];
  const { code, stdout, stderr } = await runIn(folder, process.execPath, args, INSTALL_MS_MAX);
  expect(code, stdout + stderr).toBe(0);
  expect(stdout + stderr).not.toContain("open handle");
}

test.concurrent(
  "install: the tests in docs/guides/testing.md pass, and Jest finds no open handle",
  async () => {
    const folder = await install(packed.tarball, "jest@30", "vitest@5");
    await runIn(folder, "npm", ["pkg", "set", "type=module"], 90_000);
    const page = await readFile(join(ROOT, "docs/guides/testing.md"), "utf8");
    for (const [, text = "", name = ""] of page.matchAll(/```[jt]s\n(\/\/ (\S+)\n[\s\S]*?)```/g)) {
      await writeFile(join(folder, name), text);
    }
    const runners = [
      ["node_modules/jest/bin/jest.js", TIMEOUT_FLAG, "greet.test.cjs"],
      ["node_modules/vitest/vitest.mjs", "run", TIMEOUT_FLAG, ".test.ts"],
      ["--test", "trial.node.ts"],
    ];
    for (const args of runners) {
      const { code, stdout, stderr } = await runIn(folder, process.execPath, args, 90_000);
      expect(code, stdout + stderr).toBe(0);
    }
    await expectNoOpenHandles(folder);
  },
  INSTALL_MS_MAX,
);
