import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { readPages } from "../../repo/docs/pages.ts";
import { makeProject } from "../cli/project.ts";

test.each([
  [{ NODE_ENV: "test" }, 1],
  [{ NODE_TEST_CONTEXT: "child", ETASK_STORE: "embedded:.etask" }, 1],
  [{ VITEST: "true", USES_TEST_APP: "1" }, 0],
  [{ VITEST: "true", ETASK_STORE: "embedded:other" }, 0],
  [{}, 0],
])("a test in the project's store: with %j, enqueues get %d warnings", async (env, count) => {
  await using project = await makeProject({
    "program.js": `import { createApp, defineTask } from "etask";
      import { testApp } from "etask/testing";
      const mail = defineTask({ name: "mail", run() {} });
      const app = await createApp({ tasks: [mail] });
      const t = process.env.USES_TEST_APP && await testApp({ app });
      await mail.delay();
      await mail.delay();
      await t?.close();`,
  });
  const { stderr } = await project.node("program.js", env);
  expect(stderr.match(/A test enqueued mail .*testApp/g) ?? []).toHaveLength(count);
});

test("hot reload: under Vite, the manual's recipe leaves one worker, with the new task", async () => {
  const { blocks = [] } = readPages().find(({ path }) => path.endsWith("/frameworks.md")) ?? {};
  await using project = await makeProject({
    "worker.ts": blocks.find(({ text }) => text.startsWith("// worker.ts"))?.text ?? "",
    "tasks.ts": `import { createApp } from "etask";
      import { tasks } from "./list.ts";
      export const app = createApp({ tasks });`,
    "server.js": `import { writeFileSync } from "node:fs";
      import { setTimeout } from "node:timers/promises";
      import { createServer } from "${createRequire(import.meta.url).resolve("vite")}";
      const server = { middlewareMode: true, ws: false, watch: null };
      const vite = await createServer({ server, ssr: { external: ["etask"] }, logLevel: "error" });
      for (const names of ['["a"]', '["a", "b"]', '["c"]']) {
        writeFileSync("list.ts", 'import { defineTask } from "etask"; export const tasks = ' +
          names + ".map((name) => defineTask({ name, run: () => name }));");
        vite.moduleGraph.invalidateAll();
        await vite.ssrLoadModule("/worker.ts");
      }
      const app = await (await vite.ssrLoadModule("/tasks.ts")).app;
      const count = async () => (await app.workers.list()).items.length;
      while ((await count()) > 1 && process.uptime() < 90) await setTimeout(50);
      console.log(await count(), await (await app.tasks.enqueue("c")).result());
      process.exit();`,
  });
  expect((await project.node("server.js")).stdout).toBe("1 c\n");
});
