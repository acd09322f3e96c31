/** Earlier definitions beside the real 0.5.0, which does not publish what it declares. */
import { beforeAll, expect, test } from "vitest";
import { createFleet, type Release } from "../../features/definitions/fleet.ts";
import { simulateDeploys } from "../../features/definitions/simulation.ts";
import { steps } from "../../support/schedules.ts";
import { loadRelease } from "./load-release.ts";

let release: Release;
beforeAll(async () => {
  release = await loadRelease("0.5.0");
}, 300_000);

test.each(["worker", "beat"] as const)(
  "definitions: none returns beside a %s of 0.5.0",
  async (role) => {
    await using fleet = await createFleet();
    await (await fleet.start("producer", 0, { release })).stop();
    const older = await fleet.start(role, 1, { release });
    await fleet.start("worker", 0);
    await fleet.minute();
    expect(await fleet.stored()).toMatchObject({ schedule: 1, count: 2 });
    const reason = expect.stringContaining("runs an older etask");
    expect(await fleet.findings()).toEqual([reason, reason]);
    await older.stop();
    await fleet.minute();
    expect(await fleet.stored()).toEqual({ schedule: 0, count: 1, type: 0 });
    // 0.5.0 reads what was written, and takes the replaced definition for an old one.
    const { app } = await fleet.start("producer", 1, { release });
    expect(await app.schedules.get("nightly")).toMatchObject({ every: 10_000 });
    expect(await app.limits.get("bill")).toMatchObject({ count: 1 });
    expect((await app.workers.list()).items).toHaveLength(1);
  },
);

test.each(steps(4))("definitions: random deploys with processes of 0.5.0: %i", (seed) =>
  simulateDeploys(seed, 50, release),
);
