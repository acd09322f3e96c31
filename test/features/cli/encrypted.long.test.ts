/** Commands on encrypted tasks, with the key of `--app` and without it. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";

const DIST = new URL("../../../dist/", import.meta.url).href;
const MODULE = `
import { createApp, defineTask } from "${DIST}index.js";
import { encrypt } from "${DIST}codec/index.js";
const pay = defineTask({
  name: "pay",
  run: ({ card, fails }, ctx) => {
    ctx.log(card);
    if (fails) throw new Error(card);
    return card;
  },
});
export const app = createApp({ tasks: [pay], codec: encrypt({ keys: [btoa("k".repeat(32))] }) });
`;

test("commands show data only with the key, and can retry and cancel without it", async () => {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "app.mjs");
  await writeFile(file, MODULE);
  const keyed = (words: string) => sandbox.etaskWith({}, ...words.split(" "), "--app", file);
  const keyless = (words: string) => sandbox.etask(...words.split(" "));
  await keyed('enqueue pay --id bad --input {"card":"SECRET","fails":true}');
  const worker = sandbox.start("worker", "--app", file);
  const paid = await keyed('enqueue pay --id good --input {"card":"SECRET"} --wait');
  expect(paid.stdout).toContain('"SECRET"');
  await keyless("tasks wait bad");
  worker.signal("SIGTERM");
  await worker.ended;
  for (const read of ["get good", "list", "failed", "log good", "why bad"]) {
    expect((await keyed(`tasks ${read}`)).stdout, read).toContain("SECRET");
    const { stdout } = await keyless(`tasks ${read}`);
    expect(stdout.match(/SECRET/), read).toBeNull();
    expect(stdout, read).toContain("encrypted");
  }
  expect((await keyed("tasks list --contains secret")).stdout).toMatch(/\nbad .*\ngood /);
  for (const text of ["secret", "crypt"]) {
    const note = expect.stringContaining("were not searched");
    expect(await keyless(`tasks list --contains ${text}`)).toMatchObject({
      stdout: "",
      stderr: note,
    });
  }
  const watch = sandbox.start("tasks", "watch", "--json", "--app", file);
  await watch.line("stderr", (line) => line.includes("Watching"));
  expect((await keyless("tasks retry bad --input 1")).stderr).toContain("is encrypted");
  expect((await keyless("tasks retry bad")).code).toBe(0);
  expect((await keyless("tasks cancel bad")).stdout).toBe("bad cancelled");
  expect(await watch.line("stdout", (line) => line.includes('"cancelled"'))).toContain("SECRET");
});
