import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";
import { within } from "./within.ts";

const REFUSED: readonly (readonly [args: string, message: string, hint: string])[] = [
  ["taks", "unknown command 'taks'", "Did you mean tasks?"],
  ["tasks lst", "unknown command 'lst'", "Did you mean list?"],
  ["help tasks lst", "unknown command 'lst'", "Did you mean list?"],
  ["retry a", "unknown command 'retry'", "Did you mean etask tasks retry?"],
  ["frobnicate", "unknown command 'frobnicate'", "Run etask --help to list its commands."],
  ["tasks list --stat failed", "unknown option '--stat'", "Did you mean --state?"],
  ["doctor --fix", "unknown option '--fix'", "Run etask doctor --help to list its options."],
  [
    "worker",
    "--app is required: the module that exports the app or its tasks. With --store, the module in package.json is not loaded.",
    "For example: etask worker --app tasks.ts",
  ],
  [
    "queues get",
    "missing required argument 'queue': queue name",
    "For example: etask queues get mail",
  ],
  [
    "queues get a b",
    'too many arguments: etask queues get takes <queue>; unexpected: "b"',
    "For example: etask queues get mail",
  ],
  [
    "enqueue x --in 1h --at 2030-01-31T09:00:00Z",
    "option '--at <time>' cannot be used with option '--in <duration>'",
    "For example: etask enqueue report.build --at 2030-01-31T09:00:00Z",
  ],
  [
    "enqueue x --priority 12",
    "--priority must be a whole number from 0 to 9; got 12.",
    "For example: echo '[1,2,3]' | etask enqueue sum --input - --priority 9 --header trace=abc",
  ],
  [
    "queues set mail --retry-attempts 0",
    "--retry-attempts must be a whole number from 1 to 1000; got 0.",
    "For example: etask queues set mail --retry-attempts 5 --retry-delay 10s --timeout 30s",
  ],
  [
    "agents list --tls-cert a.pem",
    "--tls-cert and --tls-key must be given together.",
    "For example: etask agents list --tls-ca ca.pem --tls-cert me.pem --tls-key me.key",
  ],
  [
    "schedules create n --task t --every 10s --attempts 0",
    "--attempts must be a whole number from 1 to 1000; got 0.",
    "Run etask schedules create --help for details on --attempts.",
  ],
  [
    "enqueue x --input {a:1}",
    'The input from --input must be JSON; line 1, column 2: "a" is not JSON; property names and strings ' +
      "need double quotes. The input has no double quotes: the shell may have removed them. " +
      'Use --input "@FILE" to avoid quoting JSON.',
    'For example: etask enqueue report.build --input "@report.json" --app tasks.ts --wait --wait-timeout 5m',
  ],
];

test("hints: they name what was typed and say what to type next", async () => {
  await using sandbox = await makeSandbox();
  for (const [args, message, hint] of REFUSED) {
    const { code, stderr } = await within(...args.split(" "), "--store", sandbox.store, "--json");
    const said = { code: "INVALID_OPTIONS", level: "error", message, hint };
    expect([args, code, JSON.parse(stderr)]).toEqual([args, 2, said]);
  }
});

test("hints: a file that was named without @ is pointed out", async () => {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "input.json");
  await writeFile(file, "[1]");
  const { code, stderr } = await within("enqueue", "x", "--input", file, "--store", sandbox.store);
  expect(code).toBe(2);
  expect(stderr).toContain(`To read the file, use --input @${file}`);
});

test("hints: nothing is handed over when how long to wait is refused", async () => {
  await using sandbox = await makeSandbox();
  const args = ["enqueue", "x", "--wait", "--wait-timeout", "soon", "--store", sandbox.store];
  expect(await within(...args)).toMatchObject({ code: 2, stdout: "" });
  expect((await sandbox.within((app) => app.backend.list())).tasks).toEqual([]);
});
