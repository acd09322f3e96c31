import { expect, test } from "vitest";
import { impliedUnits } from "../../../src/cli/implied-units.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { jsonLines, makeSandbox } from "./command.ts";
import { allCommands } from "./within.ts";

test("typed values: flags take durations, sizes, rates and dates as people write them", async () => {
  await using sandbox = await makeSandbox();
  const settings = ["--timeout", "1h30m", "--retention", "3 days", "--keep-bytes", "64MiB"];
  expect((await sandbox.etask("queues", "set", "q", ...settings)).stderr).toBe("");
  await sandbox.etask("enqueue", "a", "--id", "later", "--at", "2030-01-31 09:00:00Z");
  await sandbox.within((app) => app.tasks.enqueue("a", 1, { limit: { starts: "1/s" } }));
  await sandbox.etask("limits", "set", "a", "--starts", "100/min");
  await sandbox.within(async ({ queues, tasks, limits }) => {
    expect((await queues.get("q")).settings).toMatchObject({
      timeout: { softMs: 5_400_000 },
      retention: { succeededMs: 259_200_000 },
      keep: { bytes: 67_108_864 },
    });
    expect((await tasks.get("later"))?.dueAt).toEqual(new Date("2030-01-31T09:00:00Z"));
    expect(await limits.get("a")).toMatchObject({ count: 100, perMs: 60_000 });
  });
});

test.each([
  ["queues set q --timeout 30", "--timeout 30 means 30ms: a number without a unit is"],
  ["enqueue a --in 90000", "--in 90000 means 90s: a number without a unit is milliseconds."],
  ["enqueue a --in 10.000s", "--in 10.000s means 10s: the dot is a decimal point."],
  ["tasks list --since 10", "--since 10 means 10ms ago"],
  ["tasks failed --since 2026-12-25", "--since 2026-12-25 means 2026-12-25T00:00:00Z"],
])("typed values: etask %s says how it read the value", async (line, note) => {
  await using sandbox = await makeSandbox();
  const { code, stderr } = await sandbox.etask(...line.split(" "), "--json");
  expect(code).toBe(0);
  expect(jsonLines(stderr)[0]).toEqual({ level: "note", message: expect.stringContaining(note) });
});

test("typed values: every flag for a duration explains a bare number, and no other", async () => {
  const explained = [...allCommands().values()].flatMap((command) => {
    for (const option of command.options) command.setOptionValue(option.attributeName(), "30");
    return impliedUnits(command).map((note) => note.split(" ")[0]);
  });
  expect(explained).toEqual(
    expect.arrayContaining(["--every", "--catch-up", "--for", "--drain", "--until", "--grace"]),
  );
  expect(explained.filter((flag) => /^--(at|limit|priority)$/.test(flag ?? ""))).toEqual([]);
});

test("typed values: unique: { key } is unique: key", async () => {
  await using sandbox = await makeSandbox();
  const scan = defineTask({
    name: "scan",
    unique: { key: ({ device }) => device },
    run: ({ device }: { device: string }) => device,
  });
  await using app = await createApp({ store: sandbox.store, tasks: [scan], logger: false });
  const first = await scan.delay({ device: "sdb" });
  for (const unique of ["sdb", { key: "sdb" }, { key: "sdb", again: false }]) {
    expect(await app.tasks.enqueue("scan", null, { unique })).toMatchObject({
      id: first.id,
      created: false,
    });
  }
});
