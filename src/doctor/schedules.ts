import type { App } from "../app.ts";
import { firstFew } from "../base/first-few.ts";
import { type Finding, ok, warning } from "./finding.ts";

/** Most schedules that are checked. */
const SCHEDULES_MAX = 1_000;

/**
 * Reports running schedules that the code no longer declares: after a rename they would run twice.
 */
export async function checkSchedules({ schedules }: App): Promise<Finding> {
  const { items } = await schedules.list({ limit: SCHEDULES_MAX });
  const dropped = items.filter(({ nextRun, declared }) => nextRun && declared?.droppedAt);
  const names = dropped.map(({ name }) => name);
  if (names.length === 0) return ok("schedules", "no schedules left over from older code");
  return warning(
    "schedules",
    `removed from the code but still running: ${firstFew(names, 5)}`,
    `If you renamed or removed them on purpose, run: etask schedules remove ${names.slice(0, 5).join(" ")}`,
  );
}
