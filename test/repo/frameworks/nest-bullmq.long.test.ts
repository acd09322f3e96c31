import { once } from "node:events";
import { mkdtemp, realpath, rm } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { runInShell } from "../docs/shell.ts";
import { start } from "../docs/terminal.ts";
import { type Frameworks, INSTALL_MS_MAX, installFrameworks } from "./installed.ts";
import { MAIN, manifestOf, TSCONFIG } from "./nest-bullmq-app.ts";
import { POLLING, Terminals } from "./running.ts";
import { addFiles, sectionOf } from "./sections.ts";

// An application on the real @nestjs/bullmq moves to etask by the commands that the guide prints.

const recipe = sectionOf("NestJS", "docs/guides/from-bullmq.md").lines;
let frameworks: Frameworks;

beforeAll(async () => {
  frameworks = await installFrameworks();
}, INSTALL_MS_MAX);

/** Stands where the application expects Redis, and counts who connects. */
async function listenAsRedis(): Promise<{ port: number; connections: number }> {
  const server = createServer((socket) => {
    redis.connections += 1;
    socket.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const redis = { port: (server.address() as AddressInfo).port, connections: 0 };
  return redis;
}

/** Runs the application, and sends it `signal` while its last job runs. */
async function runUntil(signal: NodeJS.Signals, main: string, folder: string, env: object) {
  const { child, lines, ended, kill } = start(["node", main], folder, { ...env });
  onTestFinished(() => kill("SIGKILL"));
  let said = "";
  lines.on("line", (line) => {
    said += `${line}\n`;
  });
  for (const line of [
    "worker: welcome sent to ada",
    `events: welcome${child.pid} sent to ada`,
    `events: bounce${child.pid} no such address`,
    "running slow",
  ]) {
    await expect.poll(() => said, POLLING).toContain(line);
  }
  kill(signal);
  const code = await ended;
  expect(said).toContain("worker: slow sent to ada");
  expect(said).not.toContain("does not support");
  return { code, said };
}

describe.each([
  [11, "npm"],
  [12, "npm"],
  [12, "pnpm"],
] as const)("Nest %i, installed by %s", (major, manager) => {
  let folder: string;

  beforeAll(async () => {
    folder = await realpath(await mkdtemp(join(tmpdir(), "etask-nest-")));
    await addFiles(folder, {
      "package.json": manifestOf(major, frameworks.tarball),
      "tsconfig.json": TSCONFIG,
      "pnpm-workspace.yaml": `storeDir: ${join(frameworks.folder, "pnpm-store")}\nignoreScripts: true`,
      "src/main.cts": MAIN,
      "src/main.mts": MAIN,
    });
    const path = `PATH="${join(frameworks.folder, "node_modules/.bin")}:$PATH"`;
    const typed = recipe.map((line) => (manager === "npm" ? line : line.replace(/.*# or: /, "")));
    for (const line of [`${manager} install --ignore-scripts`, ...typed]) {
      await runInShell(`${path}\n${line}`, folder);
    }
    // A deployment installs from the lock file.
    await rm(join(folder, "node_modules"), { recursive: true });
    const install = manager === "npm" ? "npm ci" : "pnpm install --frozen-lockfile";
    await runInShell(`${path}\n${install} --ignore-scripts`, folder);
    await new Terminals(folder).run(["tsc", "-p", "."]);
  }, INSTALL_MS_MAX);

  afterAll(() => rm(folder, { recursive: true, force: true }));

  test.each(["cjs", "mjs"])("from BullMQ: main.%s runs jobs, and shuts down", async (type) => {
    const redis = await listenAsRedis();
    const env = { ETASK_STORE: `embedded:${join(folder, type)}`, REDIS_PORT: `${redis.port}` };
    // Nest ends the process by the signal that it got.
    const first = await runUntil("SIGTERM", `dist/main.${type}`, folder, env);
    expect(first.code, first.said).toBe(null);

    const second = await runUntil("SIGINT", `dist/main.${type}`, folder, env);
    expect(second.code, second.said).toBe(0);
    expect(second.said).toContain("completed before: 2");
    expect(redis.connections).toBe(0);
  });
});
