import { afterAll, beforeAll, expect, test } from "vitest";
import { makeSandbox, type Sandbox } from "./command.ts";
import { withinTerminal, withinWatched } from "./within.ts";

const SEARCH = ["tasks", "list", "--contains", "a-19"];
let sandbox: Sandbox;

beforeAll(async () => {
  sandbox = await makeSandbox();
  await sandbox.within(async ({ tasks }) => {
    const mails = Array.from({ length: 11_000 }, (_, input) => ({ input, id: `mail-${input}` }));
    await tasks.enqueueMany("mail", mails);
    for (const id of ["first", "the-last"]) await tasks.enqueue("order", { order: "A-19" }, { id });
  });
});
afterAll(() => sandbox[Symbol.asyncDispose]());

test("tasks list --contains: searches all tasks, and shows its progress only in a terminal", async () => {
  const shown = await withinTerminal(sandbox.store, "", ...SEARCH);
  expect(shown.stderr).toContain("\rSearching: 1 found in 5,000 tasks so far. Ctrl-C stops.\r");
  expect(shown.stderr).toMatch(/1 found in 10,000 tasks.*\r\r +\r$/);
  expect(await sandbox.etask(...SEARCH)).toEqual({
    code: 0,
    stdout: expect.stringMatching(/^ID .*\nfirst .*\nthe-last .*$/),
    stderr: "",
  });
});

test("tasks list --contains: a signal stops the search, and its cursor continues it", async () => {
  const stopped = await withinWatched(sandbox.store, SEARCH, (text) => {
    if (text.startsWith("first")) process.emit("SIGHUP", "SIGHUP");
  });
  expect(stopped).toMatchObject({ code: 1, stdout: expect.not.stringContaining("the-last") });
  const [, cursor = ""] =
    /^Not all tasks were searched: add --cursor (\S+)/.exec(stopped.stderr) ?? [];
  const rest = await sandbox.etask(...SEARCH, "--cursor", cursor);
  expect(rest.stdout).toMatch(/^ID .*\nthe-last .*$/);
});

test("tasks list --contains: says when nothing matches, and refuses an empty text", async () => {
  const none = await sandbox.etask("tasks", "list", "--prefix", "f", "--contains", "no such");
  expect(none.stderr).toBe(`No tasks in ${sandbox.store} match --prefix f --contains 'no such'.`);
  const empty = await sandbox.etask("tasks", "list", "--contains", "");
  expect(empty).toMatchObject({ code: 2, stderr: expect.stringContaining("--contains") });
});
