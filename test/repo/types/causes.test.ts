import { expect, test } from "vitest";
import { defineTask, SignalRefusedError, StepFailedError } from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/index.ts";

class CardError extends Error {
  readonly status = 402;
}

test("types: a handler reads the fields of a failed step's cause without a cast", async () => {
  const pay = defineTask({
    name: "pay",
    async run(_: undefined, ctx) {
      try {
        return await ctx.step("charge", () => Promise.reject(new CardError("Declined.")));
      } catch (error) {
        if (error instanceof StepFailedError && error.cause.status === 402) return "declined";
        throw error;
      }
    },
  });
  expect(await runHandler(pay, undefined)).toBe("declined");
});

test("types: code that treats a cause as unknown still compiles", () => {
  const failure = { name: "Error", message: "Declined.", fields: { reason: "stolen" } };
  for (const error of [
    new StepFailedError("a", failure),
    new SignalRefusedError("a", "b", failure),
  ]) {
    expect((error.cause as { reason: string }).reason).toBe("stolen");
    expect((error.cause as CardError).status).toBeUndefined();
    expect(error.cause instanceof Error && error.cause.message).toBe("Declined.");
    expect(error.cause as string).toBeInstanceOf(Error);
    error.cause = "replaced";
    expect(typeof error.cause === "string" && error.cause.length).toBe(8);
  }
});
