/** What people run first, on what they have: other versions of Node than CI, and Bun. */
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

const NODES = extent([], ["22", "24"]).map((line) => ["node", line] as const);

describe.each([...NODES, ["bun", "1.5"] as const])("on %s %s", (name, line) => {
  let node: string;
  let project: Project;

  beforeAll(async () => {
    node = join(await findNode(line, name), name);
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
    const args = [...(name === "node" ? ["--import", "tsx"] : []), "examples/demo/demo.ts"];
    const { code, stdout } = await runIn(ROOT, node, args, 120_000);
    expect({ code, stdout }).toEqual({ code: 0, stdout: expect.stringContaining("none was lost") });
  });
});
