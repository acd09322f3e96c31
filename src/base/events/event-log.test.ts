import { expect, test, vi } from "vitest";
import { StoreRefusedError } from "../../store/store-errors.ts";
import { consoleLogger, type Logger, logEvents, logText } from "./event-log.ts";
import { hasListeners, publish } from "./events.ts";

const FINISHED = { id: "t1", name: "page.fetch", queue: "q", ranMs: 40, attempt: 2, worker: "w" };
const FAILURE = {
  name: "TypeError",
  message: "fetch failed",
  code: "E_FETCH",
  stack: `TypeError: fetch failed\n${"    at load (/app/tasks.ts:7:9)\n".repeat(9)}`,
  cause: { name: "Error", message: "connect ECONNREFUSED" },
};

function noteLog(...levels: (keyof Logger)[]) {
  const entry: string[] = [];
  const logger = Object.fromEntries(
    levels.map((level) => [
      level,
      (message: string, facts: object) =>
        entry.push(`${level} ${logText(message, facts as Record<string, unknown>)}`),
    ]),
  ) as Logger;
  return { entry, logger };
}

test("event log: a failed attempt is logged with its error, stack and cause", () => {
  const { entry, logger } = noteLog("info", "warn", "error");
  const stop = logEvents(logger);
  publish("etask:task:finished", { ...FINISHED, state: "succeeded" });
  publish("etask:task:finished", { ...FINISHED, state: "retry", failure: FAILURE });
  publish("etask:task:finished", { ...FINISHED, state: "failed", failure: FAILURE });
  stop();
  publish("etask:task:finished", { ...FINISHED, state: "failed", failure: FAILURE });
  expect(entry.map((text) => text.split("  ")[0])).toEqual([
    "info attempt finished",
    "warn attempt failed, the task will be retried",
    "error task failed",
  ]);
  const [first, ...frames] = entry[2]?.split("\n") ?? [];
  expect(first).toContain(
    "id=t1 name=page.fetch queue=q ranMs=40 attempt=2 worker=w state=failed code=E_FETCH",
  );
  expect(first).toContain('error="TypeError: fetch failed"');
  expect(frames).toEqual([
    ...Array.from({ length: 4 }, () => "    at load (/app/tasks.ts:7:9)"),
    "    caused by Error: connect ECONNREFUSED",
  ]);
});

test("event log: details that the message contains are not repeated", () => {
  const { entry, logger } = noteLog("warn");
  const stop = logEvents(logger);
  const why = "no worker is running on this store. Start one: npx etask worker";
  publish("etask:task:unattended", { id: "t1", name: "mail", queue: "q", why });
  stop();
  expect(entry).toEqual([
    `warn no worker has started the task yet: ${why}  id=t1 name=mail queue=q`,
  ]);
});

test("event log: advised commands can be copied unchanged", () => {
  const { entry, logger } = noteLog("warn");
  const stop = logEvents(logger);
  publish("etask:schedule:dropped", { schedule: "weekly", app: "shop" });
  stop();
  expect(entry[0]).toContain("run: etask schedules get weekly  ");
});

test("event log: a store that was replaced is reported once", async () => {
  vi.useFakeTimers();
  const { entry, logger } = noteLog("error");
  const stop = logEvents(logger);
  const error = new StoreRefusedError("etask.mdb was deleted.");
  for (const loop of ["taker", "deadlines", "promoter"])
    publish("etask:loop:failed", { loop, error });
  vi.advanceTimersByTime(30_000);
  publish("etask:loop:failed", { loop: "taker", error });
  vi.advanceTimersByTime(10_000);
  stop();
  vi.useRealTimers();
  expect(entry).toEqual([expect.stringContaining("etask.mdb was deleted.")]);
});

test("event log: a past outage does not hide that a store is refused", () => {
  vi.useFakeTimers();
  const { entry, logger } = noteLog("warn", "error");
  const stop = logEvents(logger);
  publish("etask:store:away", { endpoints: ["a:2379"], reason: "refused" });
  publish("etask:store:back", { awayMs: 2_000 });
  const error = new StoreRefusedError("It is another cluster.");
  publish("etask:loop:failed", { loop: "taker", error });
  vi.advanceTimersByTime(5_000);
  stop();
  vi.useRealTimers();
  expect(entry).toHaveLength(3);
  expect(entry[2]).toContain("another cluster");
});

test("event log: a logger gets each event once, until its last user is gone", () => {
  const { entry, logger } = noteLog("info");
  const stops = [logEvents(logger), logEvents(logger)];
  publish("etask:agent:stopped", { agent: "a", aborted: 0 });
  expect(entry).toHaveLength(1);
  stops[0]?.();
  stops[0]?.();
  publish("etask:agent:stopped", { agent: "b", aborted: 0 });
  expect(entry).toHaveLength(2);
  stops[1]?.();
  publish("etask:agent:stopped", { agent: "c", aborted: 0 });
  expect(entry).toHaveLength(2);
});

test("event log: levels without a method are not subscribed to", () => {
  const stop = logEvents(noteLog("warn").logger);
  expect(hasListeners("etask:task:taken")).toBe(false);
  expect(hasListeners("etask:task:unattended")).toBe(true);
  stop();
  expect(hasListeners("etask:task:unattended")).toBe(false);
});

test("event log: a logger that has log() for info, as that of Nest, gets it there", () => {
  const { entry, logger } = noteLog("log", "warn");
  const stop = logEvents(logger);
  publish("etask:task:finished", { ...FINISHED, state: "succeeded" });
  publish("etask:task:finished", { ...FINISHED, state: "retry" });
  stop();
  expect(entry.map((text) => text.split("  ")[0])).toEqual([
    "log attempt finished",
    "warn attempt failed, the task will be retried",
  ]);
  const both = noteLog("log", "info");
  const stopBoth = logEvents(both.logger);
  publish("etask:task:finished", { ...FINISHED, state: "succeeded" });
  stopBoth();
  expect(both.entry.map((text) => text.split(" ")[0])).toEqual(["info"]);
});

test("event log: the console gets warnings and errors, without control characters of users", () => {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => {});
  const stop = logEvents(consoleLogger);
  const hostile = { name: "Error", message: "\u001b[2J\ngone" };
  publish("etask:task:finished", { ...FINISHED, state: "retry", failure: hostile });
  publish("etask:task:finished", { ...FINISHED, state: "succeeded" });
  stop();
  const text = warn.mock.calls.flat().join("\n");
  warn.mockRestore();
  expect(text).toMatch(/^etask: attempt failed, .* error="Error: \ufffd\[2J gone"$/);
});
