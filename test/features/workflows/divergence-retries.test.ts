/** Rule 16: a manual retry hides no change, unless it may have changed the path itself. */
import { expect, test } from "vitest";
import { FinalError } from "../../../src/index.ts";
import { type Code, deployed, inOrder } from "./deployed.ts";

const failing =
  (name: string): Code =>
  ({ ctx }) =>
    ctx.step(name, () => Promise.reject(new FinalError("Refused.")));

const caught: Code = (kit) => failing("card")(kit).catch(() => kit.step("wallet"));
const raced: Code = ({ ctx, step, wait }) => ctx.race({ late: wait, first: () => step("wallet") });

test.each([
  ["a kept failure", caught],
  ["a decided race", raced],
])("retry: %s hides no rename", async (_, pay) => {
  await using order = await deployed(inOrder(pay, "invoice", failing("ship")));
  order.deploy(inOrder(pay, "send invoice", "ship"));
  await order.world.drive(order.handle.retry());
  await order.world.clock.advance("1h");
  expect((await order.why())?.text).toMatch(/"send invoice" where .* "invoice"/);
  expect(order.done).toEqual(["wallet", "invoice"]);
});

test("retry: nor does an earlier retry", async () => {
  await using order = await deployed(failing("charge"));
  order.deploy(inOrder("charge", "invoice", failing("ship")));
  await order.world.drive(order.handle.retry());
  await order.end();
  order.deploy(inOrder("charge", "send invoice", "ship"));
  await order.world.drive(order.handle.retry());
  await order.world.clock.advance("1h");
  expect((await order.why())?.text).toMatch(/"send invoice" where .* "invoice"/);
  expect(order.done).toEqual(["charge", "invoice"]);
});
