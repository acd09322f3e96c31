import { expect, test, vi } from "vitest";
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
