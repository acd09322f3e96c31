/** `npx vitest run openapi.long -u` writes the schemas of the answers. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openApiDocument } from "../../../src/dashboard/openapi.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { ROOT, runIn } from "../../repo/package/installed.ts";
import { answersModule } from "./answer-schemas.ts";
import { serveDashboard } from "./support.ts";

const TEST_MS_MAX = 600_000;
const PACKAGES = ["openapi-typescript@7.13.0", "openapi-fetch@0.17.0", "typescript@5.9.3"];

const clientOf = (url: string) => `
  import createClient from "openapi-fetch";
  import type { paths } from "./api.js";

  const { POST } = createClient<paths>({ baseUrl: "${url}api" });
  const receipt = (await POST("/tasks.enqueue", { body: { name: "double", input: 21 } })).data!;
  const task = (await POST("/tasks.wait", { body: { id: receipt.id, timeout: "5m" } })).data!;
  const page = (await POST("/tasks.changes", { body: { after: receipt.revision } })).data!;
  const { error } = await POST("/tasks.get", { body: { id: "none" } });
  // @ts-expect-error There is no such state.
  task.state === "done";
  // @ts-expect-error There is no such field.
  task.output;
  console.log([receipt.created, task.result, page.changes[0].task?.name, error?.code].join(" "));
`;

test("openapi: the schemas of the answers match their types", {
  timeout: TEST_MS_MAX,
}, async () => {
  const path = join(ROOT, "src/dashboard/generated/answers.ts");
  await expect(answersModule()).toMatchFileSnapshot(path);
});

test("openapi: a generated client compiles and runs a task", { timeout: TEST_MS_MAX }, async () => {
  await using api = await serveDashboard([
    defineTask({ name: "double", run: (n: number) => 2 * n }),
  ]);
  await api.app.createWorker().start();
  const folder = await mkdtemp(join(tmpdir(), "etask-openapi-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  await writeFile(join(folder, "package.json"), '{ "type": "module" }');
  await writeFile(join(folder, "openapi.json"), JSON.stringify(openApiDocument()));
  await writeFile(join(folder, "client.ts"), clientOf(api.url));
  const run = async (program: string, ...args: string[]) => {
    const { code, stdout, stderr } = await runIn(folder, program, args, TEST_MS_MAX);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  };
  const bin = join(folder, "node_modules/.bin");
  await run("npm", "install", "--no-audit", "--no-fund", "--loglevel=error", ...PACKAGES);
  await run(join(bin, "openapi-typescript"), "openapi.json", "--output", "api.ts");
  await run(join(bin, "tsc"), "--strict", "--skipLibCheck", "--module", "nodenext", "client.ts");
  expect(await run(process.execPath, "client.js")).toBe("true 42 double TASK_NOT_FOUND\n");
});
