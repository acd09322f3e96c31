/** The recorded app and `--env-file`, without a process. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { makeSandbox } from "./command.ts";
import { within } from "./within.ts";

/** The copy of etask that this process has loaded already. */
const LIBRARY = new URL("../../../.cache/modules/index.js", import.meta.url).href;

test.each(["utf8", "latin1", "utf16le"] as const)(
  "recorded app: a command in a subfolder uses its store, with package.json in %s",
  async (encoding) => {
    await using sandbox = await makeSandbox();
    const path = (name: string) => join(sandbox.directory, name);
    const manifest = { author: "José", etask: { app: "app.mjs" } };
    const module = `import { createApp } from "${LIBRARY}";
      export const app = createApp({ store: "embedded:./own" });`;
    await writeFile(path("package.json"), JSON.stringify(manifest), encoding);
    await writeFile(path("app.mjs"), module);
    await mkdir(path("src"));
    using _cwd = vi.spyOn(process, "cwd").mockReturnValue(path("src"));
    expect(await sandbox.etask("tasks", "list")).toMatchObject({
      code: 0,
      stderr: expect.stringContaining(`The store embedded:${path("own")} does not exist yet`),
    });
  },
);

/** Runs `tasks list` between two env files, of which the first names the sandbox's store. */
async function listWith(secondText: (store: string) => string, ...flags: string[]) {
  await using sandbox = await makeSandbox();
  const first = join(sandbox.directory, "first.env");
  const second = join(sandbox.directory, "second.env");
  await writeFile(first, `ETASK_STORE=${sandbox.store}\nCITY=Rome`);
  await writeFile(second, secondText(sandbox.store));
  const args = ["--env-file", first, "tasks", "list", "--env-file", second, ...flags];
  return { first, second, store: sandbox.store, ...(await within(...args)) };
}

test("--env-file: works before and after the command, and the first file wins", async () => {
  const { code, stderr, store } = await listWith((same) => `ETASK_STORE=${same}\nCITY=Oslo`);
  expect(code).toBe(0);
  expect(stderr).toContain("different values for CITY. The first file wins");
  expect(stderr).toContain(`The store ${store} does not exist yet`);
});

test.each(["embedded:secret", ""])("--env-file: a second store %j is refused", async (other) => {
  const { code, stderr, first, second } = await listWith(() => `ETASK_STORE=${other}`);
  expect(code).toBe(2);
  expect(stderr).toContain(`${first} and ${second} set different values for ETASK_STORE`);
  expect(stderr).not.toContain("secret");
});

test("--env-file: --store decides between two stores", async () => {
  const { code, stderr } = await listWith(() => "ETASK_STORE=embedded:a", "--store", "embedded:b");
  expect(code).toBe(0);
  expect(stderr).toContain("The store embedded:b does not exist yet");
});
