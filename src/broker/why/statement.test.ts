import { expect, test } from "vitest";
import type { TaskFailure } from "../../task/failure.ts";
import { causeLine } from "./statement.ts";

const program = (stderr: string): TaskFailure => ({
  name: "CommandFailedError",
  code: "COMMAND_FAILED",
  message: `save exited with code 1: ${stderr}`,
});
const step = (cause: TaskFailure): TaskFailure => ({
  name: "StepFailedError",
  code: "STEP_FAILED",
  message: "The step save failed",
  cause,
});

test.each<[TaskFailure, string]>([
  [{ name: "RangeError", message: "no\n total", code: "E1" }, "RangeError: no total (E1)"],
  [step(step(program("磁盘已满"))), "save exited with code 1: 磁盘已满"],
  [program('Traceback:\n  File "save.py"\nOSError: disk full\n'), "OSError: disk full"],
  [program("save.js:1\n\nError: disk full\n    at save.js:1\n\nNode.js v22"), "Error: disk full"],
  [{ ...program(""), message: "" }, "CommandFailedError (COMMAND_FAILED)"],
  [
    step({ name: "OutcomeUnknownError", code: "OUTCOME_UNKNOWN", message: "Run: etask tasks why" }),
    "The work was interrupted after it had started",
  ],
])("why: a cause is the one line of an error that says what happened, case %#", (error, line) => {
  expect(causeLine(error)).toBe(line);
});
