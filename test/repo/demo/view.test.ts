import { EventEmitter } from "node:events";
import type { WriteStream } from "node:tty";
import type { TaskView } from "etask";
import { expect, test } from "vitest";
import { Screen } from "../../../examples/demo/screen.ts";
import { eventLines, type Look, rowsOf, textOf } from "../../../examples/demo/view.ts";
import { attempt, taskView } from "./task-view.ts";

const PLAIN: Look = { columns: 80, colours: false, unicode: true };
const NOW = Date.parse("2026-01-01T00:00:00Z");
const SOON = new Date(NOW + 1_250);
const LOST = attempt("a", "worker-lost");

/** What is shown of tasks of which worker A, which was killed, and worker B took care. */
function rows(tasks: readonly TaskView[], look = PLAIN): string[] {
  const letterOf = (id: string) => id.toUpperCase();
  const lines = rowsOf({ tasks, letterOf, killed: "A", now: NOW }, look);
  return lines.map((line) => textOf(line, look));
}

const ROWS: Readonly<Record<string, Partial<TaskView>>> = {
  "       ██████░░░░░░░░░  40%  waits for a worker": { state: "pending" },
  "       ██████░░░░░░░░░  40%  starts in 1.3 s, as asked": { state: "scheduled", dueAt: SOON },
  "B      ██████░░░░░░░░░  40%": { state: "running", attempts: [attempt("b", "running")] },
  "A      ██████░░░░░░░░░  40%  A was killed": {
    state: "running",
    attempts: [attempt("a", "running")],
  },
  "A      ██████░░░░░░░░░  40%  soon again: A was killed": { state: "pending", attempts: [LOST] },
  "A→B    ██████░░░░░░░░░  40%  again: A was killed": {
    state: "running",
    attempts: [LOST, attempt("b", "running")],
  },
  "B      ██████░░░░░░░░░  40%  again in 1.3 s: connection lost": {
    state: "scheduled",
    dueAt: SOON,
    attempts: [attempt("b", "failed", "connection lost")],
  },
  "A→B    ███████████████ 100%  done at attempt 2": {
    state: "succeeded",
    attempts: [LOST, attempt("b", "succeeded")],
  },
  "B      ██████░░░░░░░░░  40%  failed: no disk": {
    state: "failed",
    error: { name: "Error", message: "no disk" },
    attempts: [attempt("b", "failed", "no disk")],
  },
};

test.each(Object.entries(ROWS))("rows: a task is shown as %o", (row, task) => {
  const percent = task.state === "succeeded" ? 100 : 40;
  const progress = { percent, detail: undefined, at: new Date(NOW) };
  expect(rows([taskView({ progress, ...task })])[1]).toBe(`disk.format n1 sda ${row}`);
});

test("rows: all messages share one, and so do the checks that the schedule makes", () => {
  const sent = taskView({ name: "message.send", state: "succeeded" });
  const check = taskView({ name: "node.check", state: "succeeded" });
  expect(rows([sent, check, { ...sent, state: "running" }]).slice(1)).toEqual([
    "message.send              ████████░░░░░░░  50%  1 of 2",
    "node.check                ███████████████ 100%  once a second: 1 done",
  ]);
});

test.each([10, 40, 80, 200])("rows: none is wider than a terminal of %i columns", (columns) => {
  const error = { name: "Error", message: "a reason that says more than there is room for" };
  const lines = rows([taskView({ state: "failed", error })], { ...PLAIN, columns });
  expect(Math.max(...lines.map((line) => [...line].length))).toBeLessThanOrEqual(columns);
});

test("rows: without Unicode they are ASCII", () => {
  const moved = taskView({ state: "running", attempts: [LOST, attempt("b", "running")] });
  expect(rows([moved], { ...PLAIN, unicode: false }).join("\n")).toMatch(/^[ -~\n]*$/);
});

test("events: they begin with the time and are wrapped between words", () => {
  const lines = eventLines(1_250, { text: "one two three four five" }, { ...PLAIN, columns: 28 });
  expect(lines.map((line) => textOf(line, PLAIN))).toEqual([
    " 1.3 s  one two three four",
    "        five",
  ]);
});

/** A terminal that keeps what is written to it. */
function fakeTerminal(isTTY: boolean) {
  const written: string[] = [];
  const write = (text: string) => written.push(text) > 0;
  const out = Object.assign(new EventEmitter(), { isTTY, columns: 80, rows: 6, write });
  return { written, out: out as unknown as WriteStream };
}

const LINE = (text: string) => [{ text }];

test("screen: a picture is drawn over the last one, and taken away at the end", () => {
  const { out, written } = fakeTerminal(true);
  const screen = new Screen(out, { NO_COLOR: "1" });
  screen.draw([LINE("p1"), LINE("p2"), LINE("p3")]);
  screen.draw([LINE("q1"), LINE("q2"), LINE("q3")]);
  expect(written[1]).toContain("\r\x1b[2Aq1\x1b[K\nq2\x1b[K\nq3\x1b[K\x1b[J");
  screen.close();
  screen.close();
  expect(written.slice(2)).toEqual(["\r\x1b[2A\x1b[J\x1b[?25h"]);
});

test("screen: a picture that is higher than the terminal is cut, so that nothing scrolls", () => {
  const { out, written } = fakeTerminal(true);
  new Screen(out, {}).draw(Array.from({ length: 20 }, (_, index) => LINE(`p${index}`)));
  expect(written[0]).toContain("p4");
  expect(written[0]).not.toContain("p5");
});

test("screen: without a terminal there are lines of at most 80 columns, and no escapes", () => {
  const { out, written } = fakeTerminal(false);
  const screen = new Screen(out, {});
  screen.print([[{ text: "said".padEnd(90, "."), style: "red" }]]);
  screen.close();
  expect(written).toEqual([`${"said".padEnd(80, ".")}\n`]);
});
