import { cp, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { initProject } from "../../../src/cli/init-project.ts";
import { pack, runIn } from "../package/installed.ts";
import { BUILD_MS_MAX, Image, requireRoot } from "./image.ts";

const TASKS = `
  import { setTimeout as sleep } from "node:timers/promises";
  import { defineTask } from "etask";
  export const greet = defineTask({
    name: "greet",
    run: ({ name }: { name: string }) => \`Hello, \${name}, from user \${process.getuid?.()}\`,
  });
  export const slow = defineTask({
    name: "slow",
    run: async () => {
      console.log("slow begins");
      await sleep(3_000);
      console.log("slow ends");
    },
  });
`;

const ETASK = "node_modules/.bin/etask";
const READY = "fetch('http://127.0.0.1:9464/readyz').then(({ status }) => console.log(status))";

/** A new project with what docs/operating/deployment.md tells to put into it. */
async function makeProject(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "etask-deploy-"));
  await initProject(folder);
  await writeFile(join(folder, "tasks.ts"), TASKS);
  await using packed = await pack();
  const file = basename(packed.tarball);
  await cp(packed.tarball, join(folder, file));
  const installed = await runIn(folder, "npm", ["install", `./${file}`], BUILD_MS_MAX);
  expect(installed, installed.stderr).toMatchObject({ code: 0 });
  await cp(join(folder, "node_modules/etask/examples/deploy"), folder, { recursive: true });
  return folder;
}

test(
  "deploy: an image of the Dockerfile runs without rights, and ends its tasks before it stops",
  async () => {
    requireRoot();
    const folder = await makeProject();
    try {
      await using image = await Image.build(folder);
      await using container = await image.start();
      const ready = async () => (await container.exec("node", "-e", READY)).stdout;
      await expect.poll(ready).toBe("200\n");

      const greet = ["enqueue", "greet", "--input", '{"name":"Ada"}', "--wait"];
      const greeted = await container.exec(ETASK, ...greet);
      expect(greeted.stdout, greeted.stderr).toContain("Hello, Ada, from user 1000");
      const written = await container.exec("touch", "/app/new");
      expect(written.stderr).toContain("Read-only file system");

      await container.exec(ETASK, "enqueue", "slow");
      await expect.poll(() => container.said).toContain("slow begins");
      expect(await container.stop(), container.said).toBe(0);
      expect(container.said).toContain("slow ends");
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  },
  2 * BUILD_MS_MAX,
);
