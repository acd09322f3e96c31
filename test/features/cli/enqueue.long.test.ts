import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { APP, jsonLines, makeSandbox } from "./command.ts";

test("enqueue: prints the id alone, and the task is there with all that was said", async () => {
  await using sandbox = await makeSandbox();
  const { code, stdout, stderr } = await sandbox.etask(
    ...["enqueue", "math.sum", "--input", "[1,2]", "--id-prefix", "node-7/", "--queue", "math"],
    ...["--priority", "9", "--header", "trace=a=b", "--header", "empty="],
  );
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  expect(stdout).toMatch(/^node-7\/[0-9A-Z]{26}$/);
  expect(await sandbox.within((app) => app.backend.get(stdout))).toMatchObject({
    id: stdout,
    name: "math.sum",
    input: [1, 2],
    queue: "math",
    priority: 9,
    headers: { trace: "a=b", empty: "" },
    state: "pending",
  });
});

test("enqueue: the input may come from a file or from stdin", async () => {
  await using sandbox = await makeSandbox();
  await writeFile(join(sandbox.directory, "input.json"), '\ufeff{"from":"file"}\n');
  const file = await sandbox.etaskWith(
    {},
    "enqueue",
    "x",
    "--input",
    "@input.json",
    "--id",
    "file",
  );
  const input = '{"from":"stdin"}';
  const stdin = await sandbox.etaskWith({ input }, "enqueue", "x", "--input", "-", "--id", "stdin");
  const none = await sandbox.etask("enqueue", "x", "--id", "none");
  expect([file.code, stdin.code, none.code]).toEqual([0, 0, 0]);
  const { tasks } = await sandbox.within((app) => app.backend.list());
  expect(tasks.map(({ id, input: stored }) => [id, stored])).toEqual([
    ["file", { from: "file" }],
    ["none", undefined],
    ["stdin", { from: "stdin" }],
  ]);
});

test("enqueue: an id that exists is said to, and no second task is made", async () => {
  await using sandbox = await makeSandbox();
  const args = ["enqueue", "x", "--id", "once"];
  await sandbox.within((app) => app.tasks.enqueue("x", undefined, { id: "once" }));
  const again = await sandbox.etask(...args);
  expect(again).toMatchObject({
    code: 0,
    stdout: "once",
    stderr: "task once already exists; no new task was created",
  });
  const json = await sandbox.etask(...args, "--json");
  expect(json.code).toBe(0);
  expect(jsonLines(json.stdout)).toEqual([
    { id: "once", created: false, revision: expect.any(Number) },
  ]);
  expect(jsonLines(json.stderr)).toEqual([
    { level: "note", message: "task once already exists; no new task was created", id: "once" },
  ]);
});

test("enqueue: with an app, an unfit input and an unknown name are refused", async () => {
  await using sandbox = await makeSandbox();
  const unfit = await sandbox.etask("enqueue", "math.sum", "--app", APP, "--input", '["one"]');
  expect({ code: unfit.code, stdout: unfit.stdout }).toEqual({ code: 2, stdout: "" });
  expect(unfit.stderr).toMatch(/does not match its schema: 0: .*\(INVALID_INPUT\)/s);

  const unknown = await sandbox.etask("enqueue", "math.summ", "--app", APP, "--json");
  expect({ code: unknown.code, stdout: unknown.stdout }).toEqual({ code: 2, stdout: "" });
  expect(jsonLines(unknown.stderr)).toMatchObject([
    { level: "error", code: "UNKNOWN_TASK", message: expect.stringContaining("math.sum, test.") },
  ]);
  expect((await sandbox.within((app) => app.backend.list())).tasks).toEqual([]);
});

test("enqueue --wait: a result is printed after the id", async () => {
  await using sandbox = await makeSandbox();
  const worker = sandbox.start("worker", "--app", APP);
  await worker.line("stdout", (line) => line.includes("worker started"));
  const args = ["enqueue", "math.sum", "--input", "[1,2,3]", "--wait"];
  const [words, json] = await Promise.all([
    sandbox.etask(...args, "--id", "words"),
    sandbox.etask(...args, "--id", "json", "--json"),
  ]);
  expect(words).toMatchObject({ code: 0, stdout: "words\n6", stderr: "" });
  expect(json.code).toBe(0);
  expect(jsonLines(json.stdout)).toEqual([
    { id: "json", created: true, revision: expect.any(Number) },
    { id: "json", state: "succeeded", result: 6 },
  ]);
  worker.signal("SIGTERM");
  expect((await worker.ended).code).toBe(0);
});

test("enqueue --wait: a failure is code 1, and its message cannot steer the terminal", async () => {
  await using sandbox = await makeSandbox();
  const worker = sandbox.start("worker", "--app", APP);
  await worker.line("stdout", (line) => line.includes("worker started"));
  const args = ["enqueue", "test.fail", "--wait"];
  const [words, json] = await Promise.all([
    sandbox.etask(...args, "--id", "words"),
    sandbox.etask(...args, "--id", "json", "--json"),
  ]);
  expect({ code: words.code, stdout: words.stdout }).toEqual({ code: 1, stdout: "words" });
  expect(words.stderr).toContain(
    "etask: Task words failed: Error: the disk is on fire \ufffd[31m\n",
  );
  expect(words.stderr).toContain("(TASK_FAILED)");
  expect(words.stderr).not.toMatch(/^ +at /m);
  expect(json.code).toBe(1);
  expect(jsonLines(json.stderr)).toMatchObject([
    {
      level: "error",
      code: "TASK_FAILED",
      failure: { name: "Error", message: "the disk is on fire \u001b[31m" },
    },
  ]);
  expect(json.stderr).not.toContain("stack");
});

test("enqueue --wait: when the time is over the code is 1, and the task goes on", async () => {
  await using sandbox = await makeSandbox();
  const args = ["enqueue", "x", "--id", "slow", "--wait", "--wait-timeout", "50ms"];
  const { code, stdout, stderr } = await sandbox.etask(...args);
  expect({ code, stdout }).toEqual({ code: 1, stdout: "slow" });
  expect(stderr).toContain("(WAIT_TIMEOUT)");
  const task = await sandbox.within((app) => app.backend.get("slow"));
  expect(task?.state).toBe("pending");
});

test("enqueue: with --unique, the id of the task that has the key is printed, and tasks get shows it", async () => {
  await using sandbox = await makeSandbox();
  const first = await sandbox.etask("enqueue", "disk.scan", "--unique", "sdb");
  const second = await sandbox.etask("enqueue", "disk.scan", "--unique", "sdb");
  expect([first.code, second.code]).toEqual([0, 0]);
  expect(second.stdout).toBe(first.stdout);
  expect(second.stderr).toBe(`task ${first.stdout} already exists; no new task was created`);
  const shown = await sandbox.etask("tasks", "get", first.stdout);
  expect(shown.stdout).toMatch(/^unique +sdb$/m);
  const other = await sandbox.etask("enqueue", "disk.wipe", "--unique", "sdb");
  expect(other.stdout).not.toBe(first.stdout);
  const bad = await sandbox.etask("enqueue", "disk.scan", "--unique", "");
  expect(bad.code).toBe(2);
  expect(bad.stderr).toContain("unique must be a string of 1 to 2000 characters");
});

test("enqueue: --replace-always cancels the task that has the key", async () => {
  await using sandbox = await makeSandbox();
  const call = ["enqueue", "--replace-always", "alarm", "--unique", "s1"];
  const first = await sandbox.etask(...call);
  const second = await sandbox.etask(...call);
  const stored = await sandbox.within((app) => app.store.get(`task/${second.stdout}#spec`));
  const { replace } = JSON.parse(Buffer.from(stored?.value ?? []).toString());
  expect(replace).toEqual({ key: "s1", always: 1, of: first.stdout });
});

test("enqueue: --each takes one input per line, and all of them or none", async () => {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "inputs.jsonl");
  const each = async (text: string, ...more: string[]) => {
    await writeFile(file, text);
    return sandbox.etask("enqueue", "x", "--each", file, ...more);
  };
  const refused = [
    ['{"n":1}\n\n{"n":2,}\n', "line 3, column 7: trailing comma"],
    ['1\n{"id":12345678901234567891}', "lose precision at line 2"],
    [`1\n\n"${"a".repeat(300_000)}"`, "input (line 3)"],
    ['{\n  "n": 1\n', "Line 1 of the --each input must be JSON"],
  ];
  for (const [text = "", message] of refused) {
    expect(await each(text)).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringContaining(message as string),
    });
  }
  expect((await each("{")).stderr).toContain("For example: etask enqueue mail.send --each");
  expect((await sandbox.etask("enqueue", "x", "--each", "-")).stderr).toContain("input is empty");
  expect((await each("1", "--id", "a")).stderr).toContain("cannot be used with option '--id");
  const { stdout } = await each('\ufeff{"n":1}\r\n\r\n[2]\r\nnull', "--queue", "mail");
  const { items } = await sandbox.within((app) => app.tasks.list({ queue: "mail" }));
  expect(items.map(({ id }) => id)).toEqual(stdout.split("\n"));
  expect(items.map(({ input }) => input)).toEqual([{ n: 1 }, [2], null]);
  expect((await sandbox.within((app) => app.tasks.list())).items).toHaveLength(3);
});

test("enqueue: --each creates a task for each item of an array, and names a bad item", async () => {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "inputs.json");
  await writeFile(file, JSON.stringify([1, "a".repeat(300_000)]));
  expect((await sandbox.etask("enqueue", "x", "--each", file)).stderr).toContain("input (item 2)");
  await writeFile(file, '[{"n":1},[2]]\n');
  await sandbox.etask("enqueue", "x", "--each", file);
  const { items } = await sandbox.within((app) => app.tasks.list());
  expect(items.map(({ input }) => input)).toEqual([{ n: 1 }, [2]]);
});
