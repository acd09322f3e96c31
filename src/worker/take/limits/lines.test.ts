import { expect, test } from "vitest";
import { createMemoryStorage } from "../../../store/memory/index.ts";
import type { Entry } from "../../../store/store.ts";
import { lineKey, lineOf, poolOf } from "../../../task/keys/limit-keys.ts";
import { formOf } from "../../../task/records/form.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { createSeededRandom } from "../../../testing/seeded-random.ts";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { Turns } from "../turns/turns.ts";
import { Lines } from "./lines.ts";
import type { PermitView } from "./permit-view.ts";

/** A task that waits for a permit of `key`. */
function waiting(key: string, priority: number, modRevision: number): Entry {
  const limits: LimitRecord[] = [{ name: "order", key, kind: "running", count: 1 }];
  const sequence = String(modRevision).padStart(26, "0");
  const record = { id: key, name: "order", limits };
  return {
    key: lineKey(lineOf(limits), { queue: "default", priority, sequence }),
    value: formOf(record).encode(record),
    createRevision: modRevision,
    modRevision,
    version: 1,
  };
}

test("lines: a task whose permit somebody else has got holds up no other line", () => {
  const clock = createVirtualClock();
  const taken = new Set<string>();
  const lack = ([limit]: readonly LimitRecord[]) => limit && taken.has(poolOf(limit));
  const permits = {
    known: true,
    rankOf: () => undefined,
    isOverBudget: () => false,
    obstacle: (limits: readonly LimitRecord[]) =>
      lack(limits) ? { pool: "order/a", until: Number.POSITIVE_INFINITY } : undefined,
    reserve: (limits: readonly LimitRecord[]) =>
      lack(limits) ? undefined : { guards: [], wanted: [] },
  };
  const runtime = { clock, random: createSeededRandom(1) };
  const lines = new Lines({
    runtime,
    store: createMemoryStorage({ clock }).open(),
    clock,
    permits: permits as unknown as PermitView,
    knows: () => true,
    changed: () => {},
    isStrict: () => false,
    turns: new Turns({
      runtime,
      worker: "w",
      queues: [],
      workers: new Map(),
      hasFreeSlot: () => true,
      wake: () => {},
    }),
    retries: { waitMs: () => 0 },
  });
  for (const [at, key] of ["a", "b"].entries()) {
    const entry = waiting(key, 9 - at, at + 1);
    lines.apply({ type: "put", key: entry.key, modRevision: at + 1, entry });
  }
  expect(lines.head?.record.id).toBe("a");
  taken.add("order/a");
  expect(lines.takeHead()).toBeUndefined();
  expect(lines.takeHead()?.record.id).toBe("b");
});
