import { expect, test } from "vitest";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { StartMargins } from "./start-margins.ts";

const ROW = { id: "r", name: "rows" };
const MAIL = { id: "m", name: "mail" };

function setUp() {
  const clock = createVirtualClock();
  return { clock, margins: new StartMargins(clock) };
}

test("start margins: a batch that began late gives its own type twice its time, not more", () => {
  const { margins } = setUp();
  for (let task = 0; task < 60; task += 1) {
    margins.measured(ROW, { marginMs: 25, takeMs: 2, setupMs: 298 });
  }
  expect([margins.of(ROW), margins.of(MAIL)]).toEqual([600, 25]);
});

test("start margins: a take during an outage hardly lowers the rate", () => {
  const { margins } = setUp();
  margins.measured(MAIL, { marginMs: 25, takeMs: 6_000, setupMs: 0 });
  expect(margins.of(MAIL)).toBe(100);
});

test("start margins: they grow to fit a slow store, and fall after one quick start", async () => {
  const { margins, clock } = setUp();
  const take = async (takeMs: number) => {
    await clock.advance(2_000);
    margins.measured(MAIL, { marginMs: margins.of(MAIL), takeMs, setupMs: 0 });
    return margins.of(MAIL);
  };
  const learned = [];
  for (const ms of [900, 900, 900, 900, 1]) learned.push(await take(ms));
  expect(learned).toEqual([100, 400, 1_600, 1_800, 135]);
});

test("start margins: quicker tasks do not lower that of a late one before it begins", async () => {
  const { margins, clock } = setUp();
  const slow = { ...MAIL, id: "slow" };
  const startQuickOnes = async () => {
    for (let start = 0; start < 30; start += 1) {
      await clock.advance(500);
      margins.measured(MAIL, { marginMs: 25, takeMs: 1, setupMs: 0 });
    }
  };
  margins.measured(slow, { marginMs: 25, takeMs: 1, setupMs: 59 });
  await startQuickOnes();
  expect([margins.of(slow), margins.of(MAIL)]).toEqual([120, 25]);
  margins.measured(slow, { marginMs: 120, takeMs: 1, setupMs: 59 });
  await startQuickOnes();
  expect(margins.of(slow)).toBe(25);
});

test("start margins: after a full batch, the next one still has time to fill", async () => {
  const { margins, clock } = setUp();
  margins.measured(ROW, { marginMs: 2_000, takeMs: 0, setupMs: 1_000, batchMs: 1_000 });
  await clock.advance(5_000);
  for (let task = 0; task < 60; task += 1) {
    margins.measured(ROW, { marginMs: 2_000, takeMs: 1, setupMs: 0, batchMs: 1_000 });
  }
  expect(margins.of(ROW)).toBe(1_800);
});
