/** New runs during a deploy from the previous release or from 0.4.0, and during its rollback. */
import { beforeAll, describe, expect, test } from "vitest";
import { del } from "../../../src/store/part.ts";
import { overKey } from "../../../src/task/keys/step-keys.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { type Fleet, type Member, openFleet, type Release } from "./mixed-fleet.ts";
import { endFirstRun, FIRST, ID, requestRun, WAYS, type Way } from "./new-runs.ts";

const OLD: Member[] = ["old worker", "old Beat"];
const NEW: Member[] = ["new worker", "new Beat"];

beforeAll(async () => {
  await buildRelease("0.4.0");
  await buildRelease(PREVIOUS_RELEASE);
}, 600_000);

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

/** Plays a mix. A call that is refused succeeds when the old steps have ended. */
async function play(fleet: Fleet, way: Way, mix: Mix): Promise<void> {
  const answer = await begin(fleet, way, mix);
  await fleet.become(mix[3]);
  if (answer !== "accepted") {
    expect(answer).toBe(way === "signal" ? "TASK_CANCELLING" : "TASK_NOT_ENDED");
    await fleet.world.clock.advance("5s");
    expect(await requestRun(fleet, way, mix[2])).toBe("accepted");
  }
  await expectEnd(fleet);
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
      expect(fleet.judge({ isBeside040: false })).toMatchObject({
        findings: [],
        ways: expect.arrayContaining([way]),
      });
    },
  );

  test.each(Object.entries(MIXES))("is as safe as in 0.4.0: %s", async (_, mix) => {
    await using fleet = await openFleet("0.4.0");
    await play(fleet, way, mix);
    expect(fleet.judge({ isBeside040: true })).toMatchObject({
      findings: [],
      ways: expect.arrayContaining([way]),
    });
  });

  test("is as safe as in 0.4.0 while the old worker has no session", async () => {
    await using fleet = await openFleet("0.4.0");
    await fleet.world.drive(fleet.callers.new.app.createWorker({ queues: ["other"] }).start());
    await play(fleet, way, [["old worker"], [], "new", OLD]);
    expect(fleet.judge({ isBeside040: true })).toMatchObject({
      findings: [],
      ways: expect.arrayContaining([way]),
    });
  });

  test("waits for all old steps two minutes after the last old worker", async () => {
    await using fleet = await openFleet("0.4.0");
    await fleet.become(["old worker", "new worker"]);
    await fleet.become(["new worker"]);
    await fleet.world.clock.advance("2m");
    expect(await begin(fleet, way, [["new worker"], [], "new", NEW])).toBe("accepted");
    await fleet.become(NEW);
    await expectEnd(fleet);
    expect(fleet.judge({ isBeside040: false }).findings).toEqual([]);
  });

  test("waits for all old steps once the deploy is over", async () => {
    await using fleet = await openFleet("0.4.0");
    await play(fleet, way, [["new worker"], [], "new", NEW]);
    expect(fleet.judge({ isBeside040: false }).findings).toEqual([]);
  });

  test("ends if it is deferred when all new processes stop", async () => {
    await using fleet = await openFleet("0.4.0");
    await play(fleet, way, [["new worker"], ["new worker"], "new", OLD]);
  });
});

test("the checks find what 0.4.0 does wrong", async () => {
  await using fleet = await openFleet("0.4.0");
  await play(fleet, "from", [["old worker"], [], "old", OLD]);
  for (const edition of [2, 1]) {
    await fleet.world.drive(
      fleet.callers.old.app.tasks.retry(ID, { input: { ...FIRST, edition } }),
    );
    await expectEnd(fleet);
  }
  const broken = fleet.judge({ isBeside040: false }).findings.map((text) => text.slice(0, 2));
  expect(new Set(broken)).toEqual(new Set(["N1", "N2", "N3"]));
  expect(fleet.judge({ isBeside040: true }).findings).toEqual([]);
});

test.each([
  ["old", "new", PREVIOUS_RELEASE],
  ["new", "old", PREVIOUS_RELEASE],
  ["old", "new", "0.4.0"],
  ["new", "old", "0.4.0"],
] as const)(
  "after another input, a step keeps its key from %s to %s workers (%s)",
  async (from, to, older) => {
    await using fleet = await openFleet(older);
    const { world, callers } = fleet;
    await fleet.become(NEW);
    await world.drive(callers.new.payroll.delay(FIRST, { id: ID }));
    await expectEnd(fleet);
    await fleet.become([`${from} worker`]);
    expect(await requestRun(fleet, "input", from)).toBe("accepted");
    await world.clock.advance(100);
    await fleet.become([`${to} worker`, `${to} Beat`]);
    await expectEnd(fleet);
    expect(fleet.judge({ isBeside040: older === "0.4.0" })).toMatchObject({
      findings: [],
      // Since 0.5.0, the task that has the step also has a key of its own.
      shared: older === "0.4.0" ? 1 : 2,
    });
  },
);

test("a new worker reruns a child whose steps are open, although an old one is live", async () => {
  await using fleet = await openFleet("0.4.0");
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

test("the Beat goes on cancelling old steps after an old worker has deleted over/", async () => {
  await using fleet = await openFleet("0.4.0");
  const { world, callers } = fleet;
  await begin(fleet, "from", [["new worker"], [], "new", NEW]);
  await fleet.become(["new Beat"]);
  await world.until(
    async () => (await callers.new.app.tasks.get(`${ID}/site`))?.state === "cancelled",
  );
  // As a worker of 0.4.0 does when it is refused a step.
  await world.drive(world.store.commit([{ guards: [], writes: [del(overKey(ID))] }]));
  await fleet.become(["new Beat", "old worker"]);
  await world.clock.advance("8s");
  expect(await callers.new.app.tasks.get(ID)).toMatchObject({ state: "succeeded" });
});

describe("a caller of 0.4.0 and a deferred run", () => {
  /** A retry with another input that waits for old steps, while nothing else runs. */
  async function openDeferred(): Promise<Fleet> {
    const fleet = await openFleet("0.4.0");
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
    expect(fleet.judge({ isBeside040: false }).findings).toEqual([]);
  });

  test("a cancel ends it, and the next retry is deferred again", async () => {
    await using fleet = await openDeferred();
    await fleet.world.drive(fleet.callers.old.app.tasks.cancel(ID));
    expect(await requestRun(fleet, "retry", "new")).toBe("accepted");
    await fleet.become(NEW);
    await expectEnd(fleet);
    expect(fleet.judge({ isBeside040: false }).findings).toEqual([]);
  });

  test("after a cancel, its old steps end too", async () => {
    await using fleet = await openDeferred();
    await fleet.world.drive(fleet.callers.old.app.tasks.cancel(ID));
    await fleet.become(NEW);
    await expectEnd(fleet, "cancelled");
    expect(fleet.judge({ isBeside040: false }).findings).toEqual([]);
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
