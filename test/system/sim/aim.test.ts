import { expect, test } from "vitest";
import type { Strike } from "../../../sim/aim/tactics.ts";
import { definePlan } from "../../../sim/world/define-plan.ts";
import { runPlan } from "../../../sim/world/run.ts";

/** A world with six quick tasks, one a second. */
function runWith(first: Strike[], second: Strike[] = []) {
  const steps = Array.from({ length: 6 }, (_, n) => {
    const input = { n: n + 1, moves: ["work"] as const };
    const options = { id: `t${n + 1}`, queue: "a" };
    const act = { kind: "enqueue", name: "plain", input, options, wait: false } as const;
    return { at: 500 + 1_000 * n, act };
  });
  const tactics = { first, second, rate: 1, calmMs: 0, refuses: false };
  return runPlan({ ...definePlan({ steps }), tactics });
}

test("aim: a second fault follows only where the tactics have one", async () => {
  const alone = await runWith(["dropReply"]);
  const followed = await runWith(["dropReply"], ["kill"]);
  expect([...alone.faults.keys()]).toEqual(["dropReply"]);
  expect(followed.faults.get("kill")).toBeGreaterThan(0);
  expect(followed.faults.get("kill")).toBeLessThanOrEqual(followed.faults.get("dropReply") ?? 0);
  expect([...alone.findings, ...followed.findings]).toEqual([]);
});

test("aim: rivals make calls that the plan does not have", async () => {
  const calls = async (first: Strike[]) => (await runWith(first)).journal.calls.length;
  expect(await calls(["rival"])).toBeGreaterThan(await calls([]));
});
