import { expect, test } from "vitest";
import type { TaskView } from "../index.ts";
import { viewOf } from "../task/read/view.ts";
import type { StateRecord } from "../task/records/state-record.ts";
import { Output } from "./output.ts";
import { noneText, printTask, taskTable } from "./task-text.ts";

const NOW = Date.UTC(2030, 0, 1, 12);
const ERROR = {
  name: "TypeError",
  message: "two\nlines \u001b[31m",
  code: "E_TWO",
  stack:
    "TypeError: two\nlines \u001b[31m\n    at copy (file:///srv/app/tasks.ts:8:40)\n    at run",
  cause: { name: "Error", message: "", stack: "Error\n    at read (node:fs:1:1)" },
};

function taskIn(state: TaskView["state"], more: object = {}): TaskView {
  const spec = { name: "file.copy", queue: "default", priority: 5, createdAt: NOW - 3_600_000 };
  return {
    ...viewOf({
      spec: { ...spec, id: state, input: { from: "a" } },
      state: {
        state,
        attempt: 2,
        at: NOW - 60_000,
        takenAt: NOW - 90_000,
        worker: "w1",
      } as StateRecord,
      revision: 7,
    }),
    ...more,
  };
}

test("task text: a failed task says what and when, then the error with its stack and causes", () => {
  const messageAt: string[] = [];
  const stream = { write: (text: string) => messageAt.push(text) > 0 };
  const output = new Output({ stdout: stream, stderr: stream, env: {} });
  printTask(output, taskIn("failed", { error: ERROR, reason: "no-retry" }), NOW);
  expect(messageAt.join("").trimEnd().split("\n")).toEqual([
    "id         failed",
    "name       file.copy",
    "state      failed",
    "created    2030-01-01T11:00:00.000Z  60m ago",
    "started    2030-01-01T11:58:30.000Z  90s ago",
    "finished   2030-01-01T11:59:00.000Z  60s ago",
    "reason     no-retry",
    "error      TypeError: two",
    "           lines \ufffd[31m (E_TWO)",
    "             at copy (file:///srv/app/tasks.ts:8:40)",
    "             at run",
    "           caused by Error",
    "             at read (node:fs:1:1)",
    "worker     w1",
    "attempt    2",
    "#2         failed 2030-01-01T11:59:00.000Z after 30s on w1",
    'input      {"from":"a"}',
    "queue      default",
    "priority   5",
    "revision   7",
  ]);
});

test("task table: says in few words why, how far or when, and fits 100 columns", () => {
  const long = { name: "Error", message: "x".repeat(200) };
  const [titles, rows] = taskTable(
    [
      taskIn("failed", { error: long }),
      taskIn("running", { progress: { percent: 66.6667, detail: undefined, at: new Date(NOW) } }),
      taskIn("scheduled", { dueAt: new Date(NOW + 30_000), error: { ...long, message: "no" } }),
      taskIn("scheduled", { dueAt: new Date(NOW + 30_000), waitsFor: "an agent" }),
      taskIn("cancelled", { cancel: { reason: "old", by: "anna", at: new Date(NOW) } }),
      taskIn("succeeded", { result: 1 }),
      taskIn("pending"),
    ],
    NOW,
  );
  expect(titles).toEqual(["ID", "NAME", "QUEUE", "STATE", "AGE", "DETAIL"]);
  expect(rows[0]?.at(-1)).toMatch(/^Error: x+…$/);
  expect(rows.slice(1).map((row) => row.at(-1))).toEqual([
    "66%",
    "in 30s: Error: no",
    "in 30s: an agent",
    "old",
    "100%",
    "",
  ]);
  const widths = titles.map((_, at) =>
    Math.max(...[titles, ...rows].map((row) => row[at]?.length ?? 0)),
  );
  expect(widths.reduce((sum, width) => sum + width + 2, -2)).toBe(100);
});

test("task text: an empty listing names the store without its password, and the filters", () => {
  const url = "etcds://anna:secret@host:2379/shop";
  expect(noneText("tasks", url, {})).toBe("No tasks in etcds://host:2379/shop.");
  expect(noneText("tasks", url, { state: ["failed", "expired"], since: "10m" })).toBe(
    "No tasks in etcds://host:2379/shop match --state failed expired --since 10m.",
  );
  expect(noneText("tasks", url, { cursor: "a" })).toBe("No more tasks.");
});

test.for([
  [{ exitCode: 0 }, "exit       code 0"],
  [{ signal: "SIGKILL" }, "exit       killed by SIGKILL"],
] as const)("task text: the exit of a program is shown without the key (%o)", ([exit, line]) => {
  const written: string[] = [];
  const stream = { write: (text: string) => written.push(text) > 0 };
  const error = { name: "TimeoutError", message: "encrypted (group jbfndc)", ...exit };
  const output = new Output({ stdout: stream, stderr: stream, env: {} });
  printTask(output, taskIn("failed", { error }), NOW);
  expect(written.join("").split("\n")).toContain(line);
});
