import { expect, test } from "vitest";
import { TimeCheck } from "../../../chaos/oracle/time-check.ts";
import { EPOCH_MS } from "../../../sim/engine/life-clock.ts";
import { Ledger } from "../../../sim/world/ledger.ts";

test.each([
  [{ id: "order", from: 90, until: 110 }, 0],
  [{ id: "order", from: 90 }, 0],
  [{ id: "order", from: 10, until: 50 }, 1],
  [{ id: "order", from: 150, until: 160 }, 1],
  [{ id: "other", from: 90, until: 110 }, 1],
])("storm: only a retry that is under way excuses an early step (%j)", (retry, findings) => {
  const ledger = new Ledger();
  ledger.retries.add(retry);
  const check = new TimeCheck(ledger);
  const before = { state: "scheduled", dueAt: EPOCH_MS + 500 };
  const step = {
    id: "order/pay",
    before,
    next: { state: "pending", at: EPOCH_MS + 100 },
    task: {},
  };
  check.step({ revision: 1, events: [] }, [step as never], 120, 0);
  expect(check.findings).toHaveLength(findings);
});
