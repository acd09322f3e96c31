import { expect, test } from "vitest";
import { jsonLines, makeSandbox } from "./command.ts";

const leads = (line: string) => line.includes("etask:beat:elected");

test("beat: one leads; at SIGTERM it ends with 0 and another one leads", async () => {
  await using sandbox = await makeSandbox();
  const first = sandbox.start("beat", "--lease-ttl", "1h");
  await first.line("stdout", leads);
  const second = sandbox.start("beat", "--compaction", "off");
  await second.line("stdout", (line) => line.includes("joining the leader election"));
  first.signal("SIGTERM");
  const { code, stdout, stderr } = await first.ended;
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  expect(jsonLines(stdout).map(({ msg }) => msg)).toEqual([
    "joining the leader election",
    "this process is now the Beat leader",
    "stopping",
    "this process is no longer the Beat leader",
  ]);
  expect(jsonLines(stdout).at(-1)).toMatchObject({ lost: false });
  await second.line("stdout", leads);
  second.signal("SIGINT");
  expect((await second.ended).code).toBe(0);
});

test.each([
  [["--lease-ttl", "1s"], "--lease-ttl must be a duration from 2s to 1h"],
  [["--compaction", "on"], "--compaction must be a duration from 1m to 1d"],
  [["--app", "tasks.ts"], "tasks.ts does not exist"],
  [["--http", "here"], "--http must be a port, such as 9464, or HOST:PORT"],
])("beat: %j is wrong usage", async (args, message) => {
  await using sandbox = await makeSandbox();
  const { code, stdout, stderr } = await sandbox.etask("beat", ...args);
  expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
  expect(stderr).toContain(message);
});
