import { rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Packed, type Project, pack, ROOT, runsTasks } from "./installed.ts";

let packed: Packed;
let project: Project;

beforeAll(async () => {
  packed = await pack();
  project = await packed.install();
});

afterAll(() => packed?.[Symbol.asyncDispose]());

test.each(["esm", "cjs"])("bundle of esbuild, %s: it runs beside the package", async (format) => {
  await writeFile(join(project.folder, "app.js"), runsTasks("embedded:./store"));
  const bundle = await bundled("app.js", format);
  expect(await project.node(bundle)).toEqual({ code: 0, stdout: '["embedded",84]\n', stderr: "" });
});

test("bundle of esbuild, esm: it reads an env file with the installed dotenv", async () => {
  const own = await packed.install();
  const files = { "package.json": '{ "etask": { "envFiles": [".env"] } }', ".env": "CITY=Rome" };
  for (const [name, text] of Object.entries(files)) await writeFile(join(own.folder, name), text);
  const program = 'import "etask/env"; console.log(process.env.CITY);';
  await writeFile(join(project.folder, "city.js"), program);
  await rename(await bundled("city.js", "esm"), join(own.folder, "city.mjs"));
  expect(await own.node("city.mjs")).toEqual({ code: 0, stdout: "Rome\n", stderr: "" });
});

test("bundle of esbuild, esm: it posts alerts with the installed HTTP client", async () => {
  const program = `
    import { createServer } from "node:http";
    import { createApp, defineTask } from "etask";
    const hook = createServer(() => process.exit(0)).listen(0, "127.0.0.1", async () => {
      const alerts = { webhook: "http://127.0.0.1:" + hook.address().port };
      const tasks = [defineTask({ name: "served", run() {} })];
      const app = await createApp({ store: "memory:", logger: false, tasks, alerts });
      await app.createWorker().start();
      await app.tasks.enqueue("served", 1, { queue: "unserved" });
    });`;
  await writeFile(join(project.folder, "alerts.js"), program);
  expect(await project.node(await bundled("alerts.js", "esm"))).toMatchObject({ code: 0 });
});

test.each([
  ["embedded:./store", /PackageBundledError: .*own package.json.*--external:etask; .*Vite/],
  ["etcd://127.0.0.1:1", /ECONNREFUSED/],
])("bundle: without the package, %s says what it needs", async (store, reason) => {
  const empty = await packed.install([]);
  await rm(empty.package, { recursive: true });
  await writeFile(join(project.folder, "alone.js"), runsTasks(store));
  for (const format of ["esm", "cjs"]) {
    const alone = join(empty.folder, `alone-${format}.${format === "esm" ? "mjs" : "cjs"}`);
    await rename(await bundled("alone.js", format), alone);
    const { code, stderr } = await empty.node(alone);
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringMatching(reason) });
  }
});

/** The file that esbuild makes of a program in the project. */
async function bundled(program: string, format: string): Promise<string> {
  const outfile = join(project.folder, `bundle.${format === "esm" ? "mjs" : "cjs"}`);
  const options = ["--bundle", "--platform=node", `--format=${format}`, `--outfile=${outfile}`];
  const esbuild = join(ROOT, "node_modules", "esbuild", "bin", "esbuild");
  expect((await project.run(esbuild, program, ...options)).code).toBe(0);
  return outfile;
}
