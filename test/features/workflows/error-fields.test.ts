import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { errorOf, failureMessage } from "../../../src/kinds/rpc/failure-message.ts";
import { testApp } from "../../../src/testing/index.ts";

const KEPT = { status: 402, body: { reasons: ["expired"] } };

function declined(): Error {
  const error = new Error("declined");
  const dropped = { page: "x".repeat(5_000), self: error, close() {}, final: true };
  return Object.defineProperty(Object.assign(error, dropped, KEPT), "broken", {
    enumerable: true,
    get: () => JSON.parse("{"),
  });
}

test("error fields: a function and a task keep those that are small JSON", async () => {
  const fail = () => Promise.reject(declined());
  const charge = defineTask({ name: "charge", run: fail });
  const order = defineTask({
    name: "order",
    run(_: undefined, ctx) {
      const steps = [ctx.step("pay", fail), ctx.run(charge)];
      return Promise.all(steps.map((step) => step.catch(({ cause }) => ({ ...cause }))));
    },
  });
  await using t = await testApp({ tasks: [order, charge], logger: false });
  expect(await t.run(order, undefined)).toEqual([KEPT, KEPT]);
});

test("error fields: an agent sends them, also those of a cause", () => {
  const { cause } = errorOf(failureMessage(new Error("wrapped", { cause: declined() })));
  expect({ ...(cause as Error) }).toEqual(KEPT);
});
