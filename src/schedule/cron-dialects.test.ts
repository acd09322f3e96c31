import { expect, test } from "vitest";
import { parseCron } from "./cron.ts";
import { resolveTiming } from "./resolve-schedule.ts";
import { nextTicks } from "./timing.ts";

/** The first three runs after Tuesday, 1 January 2030, as `MM-DD hh:mm:ss`. */
function runsOf(cron: string, timeZone = "UTC", after = "2030-01-01T00:00:00Z"): string {
  return nextTicks(resolveTiming({ cron, timeZone }), Date.parse(after), 3)
    .map((tick) => new Date(tick).toISOString().slice(5, 19).replace("T", " "))
    .join(", ");
}

function messageOf(expression: string): string {
  try {
    return `accepted as ${parseCron(expression).standard}`;
  } catch (error) {
    return (error as Error).message;
  }
}

function advisedFor(expression: string): string[] {
  return Array.from(messageOf(expression).matchAll(/write "(.*?)"/g), ([, each = ""]) => each);
}

// The times are those of cron-parser 5.10.3.
test.each([
  ["0/15 * * * *", "0-59/15 * * * *", "01-01 00:15:00, 01-01 00:30:00, 01-01 00:45:00"],
  [
    "5/20 0 3/12 * * ?",
    "5-59/20 0 3-23/12 * * *",
    "01-01 03:00:05, 01-01 03:00:25, 01-01 03:00:45",
  ],
  ["1,50/5 ? ? ? ?", "1,50-59/5 * * * *", "01-01 00:01:00, 01-01 00:50:00, 01-01 00:55:00"],
  ["? ? ? ? ? ?", "* * * * * *", "01-01 00:00:01, 01-01 00:00:02, 01-01 00:00:03"],
  ["0 0 12 * * ?", "0 0 12 * * *", "01-01 12:00:00, 01-02 12:00:00, 01-03 12:00:00"],
  ["0 0 ? * * MON", "0 0 * * * MON", "01-07 00:00:00, 01-07 01:00:00, 01-07 02:00:00"],
  ["0 0 ? * FRI", "0 0 * * FRI", "01-04 00:00:00, 01-11 00:00:00, 01-18 00:00:00"],
  ["0 0 13 * ?", "0 0 13 * *", "01-13 00:00:00, 02-13 00:00:00, 03-13 00:00:00"],
  ["0 0 */10 * ?", "0 0 */10 * *", "01-11 00:00:00, 01-21 00:00:00, 01-31 00:00:00"],
  ["0 0 2/10 * FRI", "0 0 2-31/10 * FRI", "01-02 00:00:00, 01-04 00:00:00, 01-11 00:00:00"],
  ["0 0 ?/10 * FRI", "0 0 1-31/10 * FRI", "01-04 00:00:00, 01-11 00:00:00, 01-18 00:00:00"],
  ["0 0 ? * FRI/2", "0 0 * * FRI-7/2", "01-04 00:00:00, 01-06 00:00:00, 01-11 00:00:00"],
  ["0 0 1 feb/5 ?", "0 0 1 feb-12/5 *", "02-01 00:00:00, 07-01 00:00:00, 12-01 00:00:00"],
])("cron: %j is stored as %j, and runs as in BullMQ", (cron, stored, runs) => {
  expect(resolveTiming({ cron })).toMatchObject({ cron: stored });
  expect(runsOf(cron)).toBe(runs);
  expect(parseCron(stored).standard).toBe(stored);
});

test.each([
  ["0 0/1 * * *", "2030-10-26T23:30Z", "10-27 00:00:00, 10-27 01:00:00, 10-27 02:00:00"],
  ["0 0/2 * * *", "2030-10-26T23:30Z", "10-27 00:00:00, 10-27 03:00:00, 10-27 05:00:00"],
  ["0 0/2 * * *", "2030-03-30T23:30Z", "03-31 01:00:00, 03-31 02:00:00, 03-31 04:00:00"],
])("cron: %j runs as in BullMQ when the clock changes after %s", (cron, after, runs) => {
  expect(runsOf(cron, "Europe/Berlin", after)).toBe(runs);
});

test.each([
  " */15  * * * * ",
  "@Daily",
  "0 0 */2 * MON",
  "0 8-18/5,23 * * mon-FRI/2",
  "0 0 L * +5",
])("cron: %j is stored as it is", (cron) =>
  expect(resolveTiming({ cron })).toMatchObject({ cron }),
);

test("cron: days that BullMQ and cron combine differently must be spelled out", () => {
  expect(
    advisedFor("0/30 9 */2 * WED").map((each) => runsOf(each, "UTC", "2030-01-01T09:10Z")),
  ).toEqual([
    "01-01 09:30:00, 01-02 09:00:00, 01-02 09:30:00",
    "01-09 09:00:00, 01-09 09:30:00, 01-23 09:00:00",
  ]);
  expect(advisedFor("0 0 1/10 * */3")).toEqual(["0 0 1-31/10 * 0-7/3", "0 0 1-31/10 * */3"]);
});

test("cron: an expression is refused if its stored form would be too long to read", () => {
  expect(messageOf(`${Array(40).fill("1/9")} * * * *`)).toContain("at most 200 characters once");
});

test.each([
  ["0 12 * * ? *", ["0 12 * * *"]],
  ["0 0 ? * * *", ["0 0 * * *"]],
  ["0/15 8-17 ? * MON-FRI *", ["0/15 8-17 * * MON-FRI"]],
  ["0 18 ? * 2-6 *", ["0 18 * * MON-FRI"]],
  ["0 18 ? * 1,7 *", ["0 18 * * SUN,SAT"]],
  ["0 8 ? * 3#2 *", ["0 8 * * TUE#2"]],
  ["0 8 L * ? *", ["0 8 L * *"]],
  ["0 12 * * ? 2030", []],
  ["0 12 * * ? */2", []],
  ["0 24 * * ? *", []],
  ["0 8 ? * 6L *", []],
  ["0 8 ? * L *", []],
  ["0 8 ? * 2/2 *", []],
  ["0 8 ? * 0 *", []],
  ["0 8 ? * 6-2 *", []],
  ["cron(0 12 * * ? *)", []],
])("cron: AWS's %j is refused, with the advice %j", (expression, advised) => {
  expect(messageOf(expression)).toContain("has the form of AWS");
  expect(advisedFor(expression)).toEqual(advised);
});
