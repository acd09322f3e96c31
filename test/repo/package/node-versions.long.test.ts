/** What people run first, on what they have: an old Node, or Bun. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { findNode } from "../../../scripts/node.mjs";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";
import { type Packed, type Project, pack, ROOT, runIn, runsTasks } from "./installed.ts";

const TASKS = `
  import { defineTask } from "etask";
  const run = ({ n }: { n: number }): number => 2 * n;
  enum Where { Thread = "thread", Process = "process" }
  export const inline = defineTask({ name: "inline", run });
  export const thread = defineTask({ name: Where.Thread, isolate: Where.Thread, run });
  export const process = defineTask({ name: Where.Process, isolate: Where.Process, run });
`;

let packed: Packed;

beforeAll(async () => {
  packed = await pack();
});
afterAll(() => packed?.[Symbol.asyncDispose]());

test.each(extent(["20"], ["20", "24"]))("Node %s is refused with the reason", async (line) => {
  const node = join(await findNode(line), "node");
  const project = await packed.install();
  for (const args of [
    ["--input-type=module", "-e", 'import "etask";'],
    ["--input-type=module", "-e", 'import "etask/bullmq";'],
    [join(project.package, "dist/cli/main.js"), "worker"],
  ]) {
    const { code, stderr } = await runIn(project.folder, node, args);
    expect(code).toBe(1);
    expect(stderr).toContain(`etask needs Node 26 or newer, but this is Node ${line}.`);
  }
});

test("on an old Node, a command of the repository runs on a current one", async () => {
  const node = join(await findNode("20"), "node");
  const { code, stdout } = await runIn(ROOT, node, ["scripts/demo.mjs"], 2 * HANG_MS);
  expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining("none was lost") });
});

describe("on Bun", () => {
  let node: string;
  let project: Project;

  beforeAll(async () => {
    node = join(await findNode("1.5", "bun"), "bun");
    project = await packed.install();
    await writeFile(join(project.folder, "package.json"), '{ "type": "module" }');
  }, 2 * HANG_MS);

  test("a program with an embedded store", async () => {
    await writeFile(join(project.folder, "first.mjs"), runsTasks("embedded:first"));
    const { code, stdout, stderr } = await runIn(project.folder, node, ["first.mjs"]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(JSON.parse(stdout)).toEqual(["embedded", 84]);
  });

  test("tasks in TypeScript, in the worker, in a thread and in a process", async () => {
    await writeFile(join(project.folder, "tasks.ts"), TASKS);
    const etask = join(project.package, "dist/cli/main.js");
    const worker = spawn(node, [etask, "worker", "--app", "tasks.ts"], { cwd: project.folder });
    const said: string[] = [];
    worker.stderr.on("data", (text) => said.push(String(text)));
    try {
      for (const name of ["inline", "thread", "process"]) {
        const args = [etask, "enqueue", name, "--input", '{"n":21}', "--wait"];
        const { code, stdout } = await runIn(project.folder, node, args);
        expect({ code, result: stdout.trim().split("\n").at(-1) }).toEqual({
          code: 0,
          result: "42",
        });
      }
    } finally {
      worker.kill("SIGTERM");
      await once(worker, "exit");
    }
    expect(said.join("")).toBe("");
  });

  test("the demo", async () => {
    const args = ["examples/demo/demo.ts"];
    const { code, stdout } = await runIn(ROOT, node, args, 120_000);
    expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining("none was lost") });
  });
});
