import { expect, test } from "vitest";
import { checkCommit } from "../../store/limits.ts";
import { keyPresent } from "../../store/part.ts";
import { type ReadyEntry, takeBatch, takenTogether } from "./take.ts";

const taker = { worker: "w", alive: keyPresent("worker/w"), settingsRevision: () => 0 };
const limits = [{ name: "disks", kind: "unfinished", count: 3 }] as const;

/** A task that has kept its permit, or that is about to get it. */
function waiting(id: string, how: "kept" | "wanted", number: number) {
  const key = `permit/disks/#${number}`;
  const wanted = how === "wanted" ? [{ key, number, kind: "unfinished", revision: 0 }] : [];
  const entry = {
    key: `ready/${id}`,
    modRevision: 1,
    bytes: 1,
    position: { queue: "q" },
    record: { id, name: "format", limits, ...(how === "kept" && { kept: [key] }) },
    permits: { wanted, guards: [], lent: [] },
  };
  return { entry: entry as unknown as ReadyEntry };
}

test("take: tasks that name the same kept permit are taken in separate commits", () => {
  const tasks = [
    waiting("a", "wanted", 0),
    waiting("b", "kept", 0),
    waiting("c", "kept", 1),
    waiting("d", "wanted", 1),
    waiting("e", "wanted", 2),
  ];
  const batches = takenTogether(tasks).map((batch) => batch.map(({ entry }) => entry));
  expect(batches.map((batch) => batch.map(({ record }) => record.id).join(""))).toEqual([
    "ace",
    "bd",
  ]);
  for (const batch of batches) checkCommit(takeBatch(taker, 1, batch, 0).parts);
});
