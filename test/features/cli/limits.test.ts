import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { jsonLines, makeSandbox } from "./command.ts";
import { within } from "./within.ts";

const report = defineTask({
  name: "report",
  limit: { key: ({ of }: { readonly of: string }) => of, running: 1 },
  run: () => {},
});
const charge = defineTask({
  name: "charge",
  limit: { across: "stripe", starts: "100/1m" },
  run: () => {},
});

/** A store in which one report of acme runs and another one waits. */
async function makeBusySandbox() {
  const sandbox = await makeSandbox();
  const app = await createApp({ store: sandbox.store, tasks: [report, charge], beat: false });
  await report.delay({ of: "acme" }, { id: "first" });
  await report.delay({ of: "acme" }, { id: "second" });
  await app.tasks.take("first");
  return {
    etask: async (...args: readonly string[]) => {
      const { code, stdout, stderr } = await within(...args, "--store", sandbox.store);
      return { code, stdout: stdout.trimEnd(), stderr };
    },
    [Symbol.asyncDispose]: async () => {
      await app[Symbol.asyncDispose]();
      await sandbox[Symbol.asyncDispose]();
    },
  };
}

test("limits list and get: show what is allowed, who takes it up and who waits", async () => {
  await using sandbox = await makeBusySandbox();
  const list = await sandbox.etask("limits", "list");
  expect(list.stdout.split("\n")).toEqual([
    "LIMIT   ALLOWS             IN USE  WAITING  PAUSED",
    "report  running 1 per key  1       1        -",
    "stripe  starts 100/1m      0       0        -",
  ]);
  const get = await sandbox.etask("limits", "get", "report");
  expect(get.stdout.replace(/revision {2}\d+/, "revision  7").split("\n")).toEqual([
    "limit     report",
    "allows    running 1 per key",
    "in use    1",
    "waiting   1",
    "paused    -",
    "revision  7",
    "KEY   ALLOWS     IN USE  WAITING  PAUSED  TASKS",
    "acme  running 1  1       1        -       first",
  ]);
  const [view] = jsonLines((await sandbox.etask("limits", "get", "report", "--json")).stdout);
  expect(view).toMatchObject({ limit: "report", perKey: [{ key: "acme", tasks: ["first"] }] });
  const none = await sandbox.etask("limits", "get", "nope");
  expect(none).toMatchObject({ code: 1, stderr: expect.stringContaining("LIMIT_NOT_FOUND") });
});

test("limits set: one number of the limit's own kind, for all keys or for one", async () => {
  await using sandbox = await makeBusySandbox();
  const set = await sandbox.etask("limits", "set", "report", "--running", "3");
  expect(set.stdout).toMatch(/^report is configured as of revision \d+$/);
  const again = await sandbox.etask("limits", "set", "report", "--running", "3");
  expect(again.stdout).toBe("report is configured already; nothing changed");
  const own = await sandbox.etask("limits", "set", "report", "--key", "acme", "--running", "5");
  expect(own.stdout).toMatch(/^report for acme is configured as of/);
  expect((await sandbox.etask("limits", "get", "report")).stdout).toMatch(/\nacme {2}running 5 /);
  const reset = ["set", "report", "--key", "acme", "--reset"];
  expect((await sandbox.etask("limits", ...reset)).stdout).toMatch(/is configured as of/);
  expect((await sandbox.etask("limits", ...reset)).stdout).toMatch(/already; nothing changed$/);
  expect((await sandbox.etask("limits", "get", "report")).stdout).toMatch(/\nacme {2}running 3 /);
  for (const wrong of [
    [],
    ["--reset"],
    ["--running", "x"],
    ["--running", "0"],
    ["--running", "1", "--starts", "1/1s"],
    ["--key", "", "--running", "1"],
  ]) {
    expect((await sandbox.etask("limits", "set", "report", ...wrong)).code).toBe(2);
  }
  const kind = await sandbox.etask("limits", "set", "stripe", "--running", "3");
  expect(kind).toMatchObject({ code: 1, stderr: expect.stringContaining("LIMIT_CONFLICT") });
  const typo = await sandbox.etask("limits", "set", "stirpe", "--starts", "3/1s");
  expect(typo).toMatchObject({ code: 1, stderr: expect.stringContaining("LIMIT_NOT_FOUND") });
  const stale = ["set", "stripe", "--starts", "3/1s", "--if-revision", "1"];
  expect((await sandbox.etask("limits", ...stale)).stderr).toContain("CHANGED_SINCE");
});

test("limits pause and resume: of all keys or one, with text that cannot steer the terminal", async () => {
  await using sandbox = await makeBusySandbox();
  const pause = ["pause", "stripe", "--for", "1h", "--reason", "429\u001b[31m", "--by", "anna"];
  expect((await sandbox.etask("limits", ...pause)).stdout).toMatch(/^stripe is paused as of/);
  expect((await sandbox.etask("limits", "pause", "report", "--key", "acme")).code).toBe(0);
  const list = await sandbox.etask("limits", "list");
  expect(list.stdout).toMatch(
    /\nreport .* for acme\nstripe .* for another \d+m by anna: 429\ufffd/,
  );
  expect(list.stdout).not.toContain("\u001b");
  const why = await sandbox.etask("tasks", "why", "second");
  expect(why.stdout).toContain("etask limits resume report --key acme");
  const resume = await sandbox.etask("limits", "resume", "report", "--key", "acme", "--json");
  expect(jsonLines(resume.stdout)).toMatchObject([{ limit: "report", changed: true }]);
  expect((await sandbox.etask("limits", "resume", "stripe")).stdout).toMatch(
    /^stripe is active as of/,
  );
  expect((await sandbox.etask("limits", "remove", "stripe")).stdout).toMatch(/^stripe is removed/);
  expect((await sandbox.etask("limits", "list")).stdout).not.toContain("stripe");
  expect((await sandbox.etask("limits", "remove", "stripe")).code).toBe(1);
});
