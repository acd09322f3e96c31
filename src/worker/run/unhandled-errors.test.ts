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

/** Ends a process with an error from outside of a running handler, and returns what is blamed. */
async function crashBeside(state: object, isShared: boolean) {
  vi.resetModules();
  let exit = (_code: number): unknown => undefined;
  vi.doMock("../../base/process/exit-hooks.ts", () => ({
    beforeProcessEnds: (hook: typeof exit) => {
      exit = hook;
      return () => {};
    },
  }));
  const { HandlerScope, watchUnhandledErrors } = await import("./unhandled-errors.ts");
  const { listen } = await import("../../base/events/events.ts");
  vi.doUnmock("../../base/process/exit-hooks.ts");
  const logged: string[] = [];
  const recorded: unknown[] = [];
  const lineOf = LOG_LINES["etask:task:stray"] as (event: object) => readonly [string, string];
  const stopListening = listen("etask:task:stray", (event) => logged.push(lineOf(event)[1]));
  const stopWatching = watchUnhandledErrors((source) => {
    recorded.push(source);
    return [];
  });
  const scope = new HandlerScope({ id: "a", ready: { name: "mail" }, state } as Attempt, isShared);
  scope.runAsCallingTask(() => {});
  process.listeners("uncaughtExceptionMonitor").at(-1)?.(new Error("main"), "uncaughtException");
  exit(1);
  scope.end();
  stopWatching();
  stopListening();
  return { logged, recorded };
}

test("an error of the main program names no task, and is recorded without one", async () => {
  expect(await crashBeside({ attempt: 1 }, false)).toEqual({ logged: [], recorded: [undefined] });
});

test("a task that keeps losing its worker is not spared for ever", async () => {
  expect((await crashBeside({ attempt: 11, spent: 10 }, false)).recorded).toEqual([]);
});

test("if a handler has no context of its own, the log says that the source is unknown", async () => {
  expect(await crashBeside({ attempt: 1 }, true)).toEqual({
    logged: [expect.stringContaining("unknown source: the main program, or task a (mail)")],
    recorded: [],
  });
});
