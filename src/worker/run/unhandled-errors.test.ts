import { expect, test, vi } from "vitest";
import { LOG_LINES } from "../../base/events/event-texts.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";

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
  scope.run(() => {});
  process.listeners("uncaughtExceptionMonitor").at(-1)?.(new Error("own"), "uncaughtException");
  scope.end();
  stopWatching();
  stopListening();
  expect(logged).toEqual([expect.stringContaining("the main program, or task a (mail)")]);
});
