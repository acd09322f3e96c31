/** Earlier definitions beside the previous release. */
import { beforeAll, expect, test } from "vitest";
import { createFleet, type Release } from "../../features/definitions/fleet.ts";
import { simulateDeploys } from "../../features/definitions/simulation.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { steps } from "../../support/schedules.ts";
import { loadRelease } from "./load-release.ts";

let release: Release;
beforeAll(async () => {
  release = await loadRelease(PREVIOUS_RELEASE);
});

test.each(["worker", "beat"] as const)(
  "definitions: none returns while a %s of the previous release declares another",
  async (role) => {
    await using fleet = await createFleet();
    await useThirdLayout(fleet.world.store);
    await (await fleet.start("producer", 0, { release })).stop();
    const older = await fleet.start(role, 1, { release });
    await fleet.start("worker", 0);
    await fleet.minute();
    expect(await fleet.stored()).toMatchObject({ schedule: 1, count: 2 });
    const reason = expect.stringContaining("declares a different definition");
    expect(await fleet.findings()).toEqual([reason, reason]);
    await older.stop();
    await fleet.minute();
    expect(await fleet.stored()).toEqual({ schedule: 0, count: 1, type: 0 });
    // That release reads what was written, and takes the replaced definition for an old one.
    const { app } = await fleet.start("producer", 1, { release });
    expect(await app.schedules.get("nightly")).toMatchObject({ every: 10_000 });
    expect(await app.limits.get("bill")).toMatchObject({ count: 1 });
    expect((await app.workers.list()).items).toHaveLength(1);
  },
);

test.each(steps(4))("definitions: random deploys beside the previous release: %i", (seed) =>
  simulateDeploys(seed, 50, release),
);
