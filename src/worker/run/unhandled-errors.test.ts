import { expect, test, vi } from "vitest";
import { LOG_LINES } from "../../base/events/event-texts.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";

const IS_CHEAP = Number.parseInt(process.versions.node, 10) >= 24;

test("before Node 24, the async context ends with the last task that needs it", async () => {
  // Other tests of this process may have left a handler running.
  vi.resetModules();
  const { callingTask } = await import("../../task/attempts/attempt-here.ts");
  const { HandlerScope } = await import("./unhandled-errors.ts");
  const start = (id: string) => new HandlerScope({ id, state: { attempt: 1 } } as Attempt, false);
  const unique = start("unique");
  expect(unique.runAsCallingTask(callingTask)).toBe("unique");
  const beside = start("beside");
  expect(beside.run(callingTask)).toBe("beside");
  unique.end();
  const later = start("later");
  expect(later.run(callingTask)).toBe(IS_CHEAP ? "later" : undefined);
  expect(beside.runAsCallingTask(callingTask)).toBe("beside");
  beside.end();
  later.end();
});

test("an error without a handler's context names the running tasks", async () => {
  vi.resetModules();
  const { HandlerScope, watchUnhandledErrors } = await import("./unhandled-errors.ts");
  const { listen } = await import("../../base/events/events.ts");
  const logged: string[] = [];
  const lineOf = LOG_LINES["etask:task:stray"] as (event: object) => readonly [string, string];
  const stopListening = listen("etask:task:stray", (event) => logged.push(lineOf(event)[1]));
  const stopWatching = watchUnhandledErrors(() => []);
  const attempt = { id: "a", ready: { name: "mail" }, state: { attempt: 1 } } as Attempt;
  const scope = new HandlerScope(attempt, false);
  scope.runAsCallingTask(() => {});
  process.listeners("uncaughtExceptionMonitor").at(-1)?.(new Error("own"), "uncaughtException");
  scope.end();
  stopWatching();
  stopListening();
  expect(logged).toEqual([expect.stringContaining("the main program, or task a (mail)")]);
});
