/** The packed file with the lowest accepted version of each peer dependency, and older ones. */
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startPostgres } from "../../support/postgres-server.ts";
import { type Packed, type Project, pack, runIn } from "./installed.ts";
import { AGENT, POSTGRES, TELEMETRY } from "./peer-programs.ts";

const INSTALL_MS_MAX = 600_000;
const LOWEST = { "@opentelemetry/api": "1.9.0", ai: "7.0.0", pg: "8.11.0" };
const TOO_OLD = { "@opentelemetry/api": "1.8.0", ai: "6.0.0", pg: "8.10.0" };
const OTEL_SDK = ["@opentelemetry/sdk-trace", "@opentelemetry/sdk-metrics"];

let packed: Packed;

beforeAll(async () => {
  packed = await pack();
});

afterAll(() => packed?.[Symbol.asyncDispose]());

/** Only the peers come from the registry. */
async function projectWith(peers: Readonly<Record<string, string>>): Promise<Project> {
  const project = await packed.install([...Object.keys(packed.manifest.dependencies), ...OTEL_SDK]);
  const folder = join(project.folder, "peers");
  await mkdir(folder);
  await writeFile(join(folder, "package.json"), JSON.stringify({ dependencies: peers }));
  const args = ["install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline"];
  const installed = await runIn(folder, "npm", args, INSTALL_MS_MAX);
  expect(installed, installed.stderr).toMatchObject({ code: 0 });
  for (const name of Object.keys(peers)) {
    const link = join(project.folder, "node_modules", name);
    await mkdir(dirname(link), { recursive: true });
    await symlink(join(folder, "node_modules", name), link);
  }
  return project;
}

async function run(project: Project, program: string, ...args: string[]) {
  await writeFile(join(project.folder, "main.mjs"), program);
  return project.node("main.mjs", ...args);
}

describe("peers: the lowest accepted version", () => {
  let project: Project;

  beforeAll(async () => {
    project = await projectWith(LOWEST);
  }, INSTALL_MS_MAX);

  async function outputOf(program: string, ...args: string[]): Promise<unknown> {
    const { code, stdout, stderr } = await run(project, program, ...args);
    expect(code, stderr).toBe(0);
    return JSON.parse(stdout);
  }

  test("is where each declared range begins", () => {
    const ranges = Object.entries(LOWEST).map(([name, version]) => [name, `^${version}`]);
    // An application may have any version of ai if it does not use etask/ai.
    expect(packed.manifest.peerDependencies).toEqual({ ...Object.fromEntries(ranges), ai: "*" });
  });

  test("of ai runs tools and takes files", async () => {
    expect(await outputOf(AGENT)).toEqual({
      tool: "sunny in Oslo",
      agent: "sunny in Oslo",
      approved: "sunny in Oslo",
      repaired: "sunny in Rome",
      failed: "Error: No city",
      fetchedByModel: "url",
      fetchedByWorker: "data",
      attachment: expect.stringContaining("needs version 7.0.171 or newer of the package ai"),
    });
  });

  test("of pg runs a task that a transaction has enqueued", async () => {
    await using server = await startPostgres();
    expect(await outputOf(POSTGRES, server.url)).toBe(42);
  });

  test("of @opentelemetry/api gets spans and metrics", async () => {
    expect(await outputOf(TELEMETRY)).toEqual({
      spans: ["enqueue double", "process double"],
      metrics: expect.arrayContaining(["etask.attempt.duration.seconds", "etask.worker.slots"]),
    });
  });
});

describe("peers: an older version", () => {
  let project: Project;

  beforeAll(async () => {
    project = await projectWith(TOO_OLD);
  }, INSTALL_MS_MAX);

  test("of ai is refused by name", async () => {
    const program = 'import { runAgent } from "etask/ai"; await runAgent({}, {});';
    expect((await run(project, program)).stderr).toMatch(/Error: .*version 7 of the package ai/);
  });

  test("of pg is refused by name", async () => {
    const { stderr } = await run(project, POSTGRES, `postgres:///shop?host=${project.folder}`);
    expect(stderr).toContain("8.11.0 or newer of the package pg, but 8.10.0 is installed");
  });

  test("of @opentelemetry/api is refused by name, also one without metrics", async () => {
    for (const each of [project, await projectWith({ "@opentelemetry/api": "1.0.4" })]) {
      const { stderr } = await run(each, 'import { otel } from "etask/otel"; otel();');
      expect(stderr).toMatch(/Error: .*1\.9\.0 or newer of the package @opentelemetry\/api/);
    }
  });
});
