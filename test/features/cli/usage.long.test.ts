import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { VERSION } from "../../../src/base/version.ts";
import { APP, type CommandOptions, jsonLines, makeSandbox, type Sandbox } from "./command.ts";
import { allCommands, within } from "./within.ts";

for (const command of allCommands().keys()) {
  test(`help: ${command} --help has an example`, async () => {
    const { code, stdout, stderr } = await within(...command.split(" ").slice(1), "--help");
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(stdout).toMatch(/^Usage: etask /);
    expect(stdout).toMatch(/\nExamples?:\n {2}\$ .*etask /);
    expect(stdout).toContain("--store <url>");
    for (const line of stdout.split("\n")) expect(line.length).toBeLessThanOrEqual(100);
  });
}

test("help: -h and help show the same, for a command of a command, too", async () => {
  const wanted = await within("tasks", "list", "--help");
  for (const args of ["tasks list -h", "help tasks list", "tasks help list"]) {
    expect([args, await within(...args.split(" "))]).toEqual([args, wanted]);
  }
  expect(await within("help")).toEqual(await within("--help"));
});

test("help: without a command it goes to stderr, and the code is 2", async () => {
  const { code, stdout, stderr } = await within();
  expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
  expect(stderr).toMatch(/^Usage: etask /);
  expect((await within("tasks")).code).toBe(2);
});

test("version: is that of the package", async () => {
  for (const flag of ["--version", "-v"]) {
    expect(await within(flag)).toEqual({ code: 0, stdout: `${VERSION}\n`, stderr: "" });
  }
});

const WRONG: readonly (readonly [
  what: string,
  args: readonly string[],
  says: RegExp,
  code: string,
])[] = [
  ["an unknown command", ["taks"], /unknown command 'taks'/, "INVALID_OPTIONS"],
  ["an unknown option", ["doctor", "--fix"], /unknown option '--fix'/, "INVALID_OPTIONS"],
  ["a missing argument", ["tasks", "get"], /missing required argument 'id'/, "INVALID_OPTIONS"],
  ["a missing option", ["worker"], /--app is required/, "INVALID_OPTIONS"],
  ["too many arguments", ["tasks", "get", "a", "b"], /too many arguments/, "INVALID_OPTIONS"],
  ["an unknown state", ["tasks", "list", "--state", "done"], /choices are/, "INVALID_OPTIONS"],
  [
    "a limit that is no number",
    ["tasks", "list", "--limit", "x"],
    /--limit.*"x"/,
    "INVALID_OPTIONS",
  ],
  ["a revision that is none", ["tasks", "watch", "--after", "-1"], /--after/, "INVALID_OPTIONS"],
  ["a bad id", ["tasks", "remove", "a#b"], /id must be/, "INVALID_OPTIONS"],
  ["bad JSON", ["enqueue", "x", "--input", "{x"], /--input must be JSON/, "INVALID_OPTIONS"],
  [
    "a missing file",
    ["enqueue", "x", "--input", "@none"],
    /Cannot read the --input file none/,
    "INVALID_OPTIONS",
  ],
  ["a header without =", ["enqueue", "x", "--header", "a"], /KEY=VALUE/, "INVALID_OPTIONS"],
  ["a bad priority", ["enqueue", "x", "--priority", "high"], /--priority/, "INVALID_OPTIONS"],
  [
    "a timeout without --wait",
    ["enqueue", "x", "--wait-timeout", "1s"],
    /--wait/,
    "INVALID_OPTIONS",
  ],
  [
    "a missing app",
    ["enqueue", "x", "--app", "none.ts"],
    /app module .* does not exist/,
    "INVALID_OPTIONS",
  ],
  ["a malformed store URL", ["doctor", "--store", "redis://x"], /malformed/, "STORE_URL"],
  ["a store of one process", ["doctor", "--store", "memory:"], /one process/, "INVALID_OPTIONS"],
];

for (const [what, args, says, expected] of WRONG) {
  test(`usage: ${what} is code 2, in words and in JSON`, async () => {
    await using sandbox = await makeSandbox();
    const store = args.includes("--store") ? [] : ["--store", sandbox.store];
    const words = await within(...args, ...store);
    expect(words.code).toBe(2);
    expect(words.stdout).toBe("");
    expect(words.stderr).toMatch(/^etask: .+\nhint: .+\n$/);
    expect(words.stderr).toMatch(says);
    expect(words.stderr).toContain(`(${expected})`);

    const json = await within(...args, ...store, "--json");
    expect(json.code).toBe(2);
    expect(json.stdout).toBe("");
    const [error, ...more] = jsonLines(json.stderr);
    expect(more).toEqual([]);
    expect(error).toMatchObject({ level: "error", code: expected });
    expect(error?.message).toMatch(says);
    expect(Object.keys(error ?? {})).toEqual(["level", "code", "message", "hint"]);
  });
}

test("usage: a stack trace is shown with ETASK_DEBUG=1 and never without", async () => {
  await using sandbox = await makeSandbox();
  await writeFile(join(sandbox.directory, "broken.mjs"), "throw new Error('broken on purpose')");
  const args = ["enqueue", "x", "--app", "broken.mjs"];
  const plain = await sandbox.etaskWith({}, ...args);
  expect(plain.code).toBe(2);
  expect(plain.stderr).toContain("could not be loaded: broken on purpose");
  expect(plain.stderr).not.toMatch(/^ +at /m);
  const debug = await sandbox.etaskWith({ env: { ETASK_DEBUG: "1" } }, ...args);
  expect(debug.code).toBe(2);
  expect(debug.stderr).toMatch(/at .*broken\.mjs/);
});

test("store: --store wins over ETASK_STORE, an empty ETASK_STORE counts as none", async () => {
  await using sandbox = await makeSandbox();
  const elsewhere = `embedded:${join(sandbox.directory, "elsewhere")}`;
  await sandbox.etask("enqueue", "math.sum", "--id", "a", "--store", elsewhere);
  expect(await sandbox.within((app) => app.backend.get("a"))).toBe(undefined);
  const env = { ETASK_STORE: elsewhere };
  expect((await sandbox.etaskWith({ env }, "tasks", "get", "a")).code).toBe(0);
  const none = await sandbox.etaskWith({ env: { ETASK_STORE: "" } }, "doctor");
  expect(none.stdout).toContain(`store embedded:${join(sandbox.directory, ".etask")}\n`);
});

test("store: a directory that is not etask's is code 3, and left alone", async () => {
  await using sandbox = await makeSandbox();
  await writeFile(join(sandbox.directory, "letter.txt"), "Dear");
  const args = ["--store", `embedded:${sandbox.directory}`];
  const { code, stderr } = await sandbox.etask("tasks", "list", ...args);
  expect(code).toBe(3);
  expect(stderr).toContain("(STORE_REFUSED)");
});

/** Says at its end, on stderr, whether protobuf was loaded. */
async function withLoadReport({ directory }: Sandbox): Promise<CommandOptions> {
  const report = join(directory, "report.cjs");
  const code = `
    process.on("exit", () => {
      const has = Object.keys(require.cache).some((file) => file.includes("protobufjs"));
      require("node:fs").writeSync(2, has ? "protobuf loaded\\n" : "no protobuf\\n");
    });`;
  await writeFile(report, code);
  return { env: { NODE_OPTIONS: `--require=${report}` } };
}

test("store: an etcd that does not answer is code 3, and named without its password", async () => {
  await using sandbox = await makeSandbox();
  const url = "etcd://root:s3cret@127.0.0.1:1/x";
  const args = ["tasks", "list", "--store", url];
  const { code, stdout, stderr } = await sandbox.etaskWith(await withLoadReport(sandbox), ...args);
  expect({ code, stdout }).toEqual({ code: 3, stdout: "" });
  expect(stderr).toMatch(/^etask: No etcd server answered.*\nhint: .*\(STORE_UNAVAILABLE\)\n/s);
  expect(stderr).not.toContain("s3cret");
  expect(stderr).toMatch(/protobuf loaded$/);
});

test("store: an embedded one loads no protobuf", async () => {
  await using sandbox = await makeSandbox();
  const args = ["enqueue", "math.sum", "--app", APP, "--input", "[]"];
  const { code, stderr } = await sandbox.etaskWith(await withLoadReport(sandbox), ...args);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "no protobuf" });
});
