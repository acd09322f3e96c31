/** The store calls of a send and of an item. `npm run bench -- features` has their times. */
import { expect, test } from "vitest";
import { collected, defineEvent } from "../../../src/index.ts";
import { createGroupCommitStore } from "../../../src/store/group-commit-store.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet, type Fleet, type Member } from "../../system/cost/fleet.ts";
import { Meter } from "../../system/cost/meter.ts";
import { ANNA, type Bill, billing, payment, tagOf } from "./billing.ts";

/** What a call costs, once an earlier one has written and read what a process remembers. */
async function costOf({ world }: Fleet, { meter }: Member, call: (n: number) => Promise<unknown>) {
  await world.drive(call(0));
  meter.take();
  await world.drive(call(1));
  return meter.take();
}

const idOf = (hasId: boolean, n: number) => (hasId ? { id: `call-${n}` } : {});

test.each([
  { op: "start", hasId: false, commits: 1, reads: 0 },
  { op: "start", hasId: true, commits: 2, reads: 1 },
  { op: "signal", hasId: false, commits: 1, reads: 6 },
  { op: "signal", hasId: true, commits: 3, reads: 6 },
  { op: "cancel", hasId: false, commits: 1, reads: 6 },
  { op: "cancel", hasId: true, commits: 3, reads: 6 },
])("one $op (id: $hasId) takes $commits commits and $reads reads", async (bound) => {
  await using fleet = createFleet();
  const { tasks, plan, receipt } = billing();
  const member = await fleet.join({ tasks });
  const bills = [{ customer: "0" }, { customer: "1" }];
  await fleet.world.drive(plan.delayMany(bills));
  const event = defineEvent("happened", (bill: Bill, to) => {
    if (bound.op === "start") to.start(receipt, bill);
    else if (bound.op === "signal") to.signal(plan, tagOf(bill), payment, "paid");
    else to.cancel(plan, tagOf(bill));
  });
  const { commits, reads } = await costOf(fleet, member, async (n) => {
    const report = await event.send(bills[n] as Bill, idOf(bound.hasId, n));
    expect(report.started + report.signalled + report.cancelled).toBe(1);
  });
  expect(commits).toBeLessThanOrEqual(bound.commits);
  expect(reads).toBeLessThanOrEqual(bound.reads);
});

test.each([false, true])("an item (id: %s) takes two commits and a read", async (hasId) => {
  await using fleet = createFleet();
  const notify = collected({ name: "notify" }, { key: () => "anna", wait: "1h" }, () => {});
  const member = await fleet.join({ tasks: [notify] });
  const text = "x".repeat(100);
  await fleet.world.drive(notify.delayMany(Array(48).fill(text)));
  const cost = await costOf(fleet, member, (n) => notify.delay(text, idOf(hasId, n)));
  expect(cost.commits).toBeLessThanOrEqual(2);
  expect(cost.reads).toBeLessThanOrEqual(1);
  // The list is written once.
  expect(cost.bytes).toBeLessThan(50 * text.length + 2_500);
});

test("concurrent sends without an id share the commit that fixes their moment", async () => {
  await using world = createWorld();
  const { tasks, plan } = billing();
  const meters: Meter[] = [];
  await world.app(tasks, {
    // As on etcd, where a read may be outdated.
    decorate(store) {
      meters.push(new Meter(new LossyStore(store)));
      return createGroupCommitStore(meters[0] as Meter, { clock: world.clock });
    },
  });
  const left = defineEvent("left", (bill: Bill, to) => to.cancel(plan, tagOf(bill)));
  meters[0]?.take();
  await world.drive(Promise.all(Array.from({ length: 20 }, () => left.send(ANNA))));
  expect(meters[0]?.take().commits).toBe(1);
});
