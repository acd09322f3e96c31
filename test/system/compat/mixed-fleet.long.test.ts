/** New runs during a deploy from the previous release, and during its rollback. */
import { beforeAll, describe, expect, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { type Fleet, type Member, openFleet, type Release } from "./mixed-fleet.ts";
import { endFirstRun, FIRST, ID, requestRun, WAYS, type Way } from "./new-runs.ts";

const OLD: Member[] = ["old worker", "old Beat"];
const NEW: Member[] = ["new worker", "new Beat"];

beforeAll(async () => {
  await buildRelease(PREVIOUS_RELEASE);
}, 2 * HANG_MS);

/** Who runs the first run, who is live at the call, who calls, and who is live afterwards. */
type Mix = readonly [first: Member[], atCall: Member[], caller: Release, after: Member[]];

/** Begins a new run, and resolves to the answer to the call. */
async function begin(fleet: Fleet, way: Way, [first, atCall, caller]: Mix): Promise<string> {
  await fleet.become(first);
  await endFirstRun(fleet, way, caller);
  await fleet.become(atCall);
  return requestRun(fleet, way, caller);
}

/** Lets the workflow end, and expects that nothing of it stays active. */
async function expectEnd(fleet: Fleet, state = "succeeded"): Promise<void> {
  const { world, callers } = fleet;
  const end = await world.drive(callers.new.app.tasks.handle(ID).settle({ timeout: "1m" }));
  expect(end).toMatchObject({ state });
  await world.clock.advance("5s");
  expect([...fleet.keysUnder(`over/${ID}`), ...fleet.keysUnder("ready/")]).toEqual([]);
}

const MIXES: Readonly<Record<string, Mix>> = {
  "the old release alone": [OLD, OLD, "old", OLD],
  "the old release alone, without a Beat at first": [["old worker"], ["old worker"], "old", OLD],
  "an old Beat leads": [
    ["new worker"],
    ["new worker", "old Beat"],
    "new",
    ["new worker", "old Beat"],
  ],
  "an old worker beside a new Beat": [
    ["old worker"],
    ["old worker"],
    "new",
    ["old worker", "new Beat"],
  ],
  "only the caller is new": [OLD, OLD, "new", OLD],
  "only the caller is old": [["new worker"], ["new worker"], "old", NEW],
  "the old processes stop after their call": [["old worker"], [], "old", NEW],
  "the old processes stop after a new call": [["old worker"], ["old worker"], "new", NEW],
  "a rollback beside an old Beat": [["new worker"], ["old Beat"], "new", OLD],
};

describe.each(WAYS)("a new run by %s", (way) => {
  test.each(Object.entries(MIXES))(
    "waits for old steps beside the previous release: %s",
    async (_, mix) => {
      await using fleet = await openFleet(PREVIOUS_RELEASE);
      expect(await begin(fleet, way, mix)).toBe("accepted");
      await fleet.become(mix[3]);
      await expectEnd(fleet);
      expect(fleet.judge()).toMatchObject({
        findings: [],
        ways: expect.arrayContaining([way]),
      });
    },
  );
});

test.each([
  ["old", "new"],
  ["new", "old"],
] as const)("after another input, a step keeps its key from %s to %s workers", async (from, to) => {
  await using fleet = await openFleet(PREVIOUS_RELEASE);
  const { world, callers } = fleet;
  await fleet.become(NEW);
  await world.drive(callers.new.payroll.delay(FIRST, { id: ID }));
  await expectEnd(fleet);
  await fleet.become([`${from} worker`]);
  expect(await requestRun(fleet, "input", from)).toBe("accepted");
  await world.clock.advance(100);
  await fleet.become([`${to} worker`, `${to} Beat`]);
  await expectEnd(fleet);
  // The task that has the step also has a key of its own.
  expect(fleet.judge()).toMatchObject({ findings: [], shared: 2 });
});

test("a new worker reruns a child whose steps are open, although an old one is live", async () => {
  await using fleet = await openFleet(PREVIOUS_RELEASE);
  const { drive } = fleet.world;
  const { app } = fleet.callers.old;
  await drive(app.createWorker({ queues: ["other"] }).start());
  await fleet.become(["new worker"]);
  await endFirstRun(fleet, "retry", "old");
  await drive(app.tasks.cancel(`${ID}/site`));
  expect(await requestRun(fleet, "retry", "old")).toBe("accepted");
  await fleet.world.clock.advance(100);
  await fleet.become(NEW);
  await expectEnd(fleet);
});

describe("a caller of the previous release and a deferred run", () => {
  /** A retry with another input that waits for old steps, while nothing else runs. */
  async function openDeferred(): Promise<Fleet> {
    const fleet = await openFleet(PREVIOUS_RELEASE);
    expect(await begin(fleet, "input", [["new worker"], [], "new", NEW])).toBe("accepted");
    expect(await fleet.callers.old.app.tasks.get(ID)).toMatchObject({ state: "scheduled" });
    return fleet;
  }

  test("it stays deferred after an edit and a signal, and refuses a retry", async () => {
    await using fleet = await openDeferred();
    const { app, item } = fleet.callers.old;
    await fleet.world.drive(app.tasks.edit(ID, { priority: 9 }));
    await fleet.world.drive(app.tasks.signal(ID, item, 1));
    expect(await requestRun(fleet, "retry", "old")).toBe("TASK_NOT_ENDED");
    await fleet.become(NEW);
    await expectEnd(fleet);
    expect(await app.tasks.get(ID)).toMatchObject({ priority: 9 });
    expect(fleet.judge().findings).toEqual([]);
  });

  test("a cancel ends it, and the next retry is deferred again", async () => {
    await using fleet = await openDeferred();
    await fleet.world.drive(fleet.callers.old.app.tasks.cancel(ID));
    expect(await requestRun(fleet, "retry", "new")).toBe("accepted");
    await fleet.become(NEW);
    await expectEnd(fleet);
    expect(fleet.judge().findings).toEqual([]);
  });

  test("after a cancel, its old steps end too", async () => {
    await using fleet = await openDeferred();
    await fleet.world.drive(fleet.callers.old.app.tasks.cancel(ID));
    await fleet.become(NEW);
    await expectEnd(fleet, "cancelled");
    expect(fleet.judge().findings).toEqual([]);
  });

  test("it keeps the time to which the caller postpones it", async () => {
    await using fleet = await openDeferred();
    const { world, callers } = fleet;
    await world.drive(callers.old.app.tasks.edit(ID, { in: "1m" }));
    await fleet.become(NEW);
    await world.clock.advance("59s");
    expect(await callers.new.app.tasks.get(ID)).toMatchObject({ state: "scheduled" });
    await expectEnd(fleet);
  });

  test("it ends if the caller starts it at once", async () => {
    await using fleet = await openDeferred();
    await fleet.world.drive(fleet.callers.old.app.tasks.edit(ID, { in: 0 }));
    await fleet.become(NEW);
    await expectEnd(fleet);
  });
});

test.each([
  { caller: "old", live: NEW },
  { caller: "new", live: OLD },
] as const)("the $caller release cancels without undos beside the other", async (mix) => {
  await using fleet = await openFleet(PREVIOUS_RELEASE);
  const { drive, clock } = fleet.world;
  const { app, payroll } = fleet.callers[mix.caller];
  await fleet.become(mix.live);
  await drive(payroll.delay(FIRST, { id: ID }));
  await clock.advance(100);
  expect(fleet.keysUnder("beat/leader")).toHaveLength(1);
  await drive(app.tasks.cancel(ID, { undo: false }));
  await expectEnd(fleet, "cancelled");
});
