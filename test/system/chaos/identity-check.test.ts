import { expect, test } from "vitest";
import { IdentityCheck } from "../../../chaos/oracle/identity-check.ts";
import { HistoryCheck } from "../../../sim/oracle/history-check.ts";
import { Ledger } from "../../../sim/world/ledger.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const plain = defineTask({ name: "plain", run: (_: { n: number }) => {} });

/** Judges orders 1 and 2, whose tasks have one id in turn and are removed at these times. */
async function findingsFor(refused: number, removedAt: readonly number[]): Promise<string[]> {
  await using world = createWorld();
  const app = await world.app([plain], { beat: false });
  const ledger = new Ledger();
  ledger.removed.add("t");
  const history = new HistoryCheck();
  const check = new IdentityCheck(history, ledger);
  let judged = 0;
  for (const [index, at] of removedAt.entries()) {
    const n = index + 1;
    const answer = n === refused ? { kind: "refused" as const } : { kind: "unknown" as const };
    ledger.orders.push({ n, sentAt: 0, answer });
    await world.drive(app.tasks.enqueue("plain", { n }, { id: "t" }));
    await world.drive(app.broker.remove("t"));
    for (const batch of world.storage.log.slice(judged)) check.before(batch, at);
    judged = world.storage.log.length;
  }
  check.finish();
  return check.findings.map(({ what }) => what);
}

test("identity check: a task that was removed at once stays so when a namesake goes later", async () => {
  expect(await findingsFor(1, [10, 60_000])).toEqual([]);
});

test("identity check: the early removal of a namesake does not excuse a refused task", async () => {
  expect(await findingsFor(2, [10, 60_000])).toEqual([
    "order 2 was refused, and carried out 1 times",
  ]);
});

test.each([
  ["ID_TAKEN", true, []],
  ["ID_TAKEN", false, ["order 1 was refused with ID_TAKEN, and carried out 1 times"]],
  ["STORE_BUSY", true, ["order 1 was refused with STORE_BUSY, and carried out 1 times"]],
])("identity check: a task that was refused with %s, resent: %s", async (code, resent, found) => {
  await using world = createWorld();
  const app = await world.app([plain], { beat: false });
  const ledger = new Ledger();
  const answer = { kind: "refused" as const, code };
  ledger.orders.push({ n: 1, sentAt: 0, answer, ...(resent && { resent }) });
  await world.drive(app.tasks.enqueue("plain", { n: 1 }));
  const check = new IdentityCheck(new HistoryCheck(), ledger);
  for (const batch of world.storage.log) check.before(batch, 0);
  check.finish();
  expect(check.findings.map(({ what }) => what)).toEqual(found);
});

test("identity check: a second task is not excused while the first exists", async () => {
  await using world = createWorld();
  const app = await world.app([plain], { beat: false });
  const ledger = new Ledger();
  ledger.orders.push({ n: 1, sentAt: 0, answer: { kind: "unknown" } });
  for (const id of ["one", "twin"]) await world.drive(app.tasks.enqueue("plain", { n: 1 }, { id }));
  const check = new IdentityCheck(new HistoryCheck(), ledger);
  for (const batch of world.storage.log) check.before(batch, 0);
  expect(check.findings).toMatchObject([{ what: "order 1 was carried out 2 times" }]);
});
