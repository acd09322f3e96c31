import { expect, test } from "vitest";
import { recordClockDoubt } from "../beat/clock-doubt.ts";
import { whyNoBeat } from "../broker/why/why-no-beat.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { heartbeatKey, LEADER_KEY } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { checkBeat } from "./beat.ts";
import { spaceFindings } from "./space.ts";

const NOW = 1_000_000;

const leader = { id: "a", host: "h1", pid: 7, at: NOW - 99_000 };
const beat = (at: number, by = "a") => ({ at, leader: by });

const CASES: readonly (readonly [string, object | undefined, object | undefined, RegExp])[] = [
  ["without a leader nothing goes on", undefined, beat(NOW), /^warning: no Beat is running/],
  [
    "a leader that shows itself is fine",
    leader,
    beat(NOW - 9_000),
    /^ok: h1 \(process 7\) is the leader$/,
  ],
  ["a new leader has shown nothing yet", leader, undefined, /^ok/],
  ["what an earlier leader showed says nothing", leader, beat(NOW - 90_000, "b"), /^ok/],
  ["a heartbeat of the future is skew", leader, beat(NOW + 5_000), /^warning: .*ahead.* 5\.0 s$/],
  [
    "an old heartbeat is skew or a hang",
    leader,
    beat(NOW - 60_000),
    /^warning: .*heartbeat is 60\.0 s old/,
  ],
  ["a damaged record is no obstacle", [], beat(NOW), /^ok: an unknown host/],
];

test.each(CASES)("beat: %s", async (_what, leads, heartbeat, says) => {
  const store = createMemoryStorage({ clock: createVirtualClock(NOW) }).open();
  const records = { [LEADER_KEY]: leads, [heartbeatKey("task/")]: heartbeat };
  const writes = Object.entries(records).flatMap(([key, record]) =>
    record ? [put(key, encodeRecord(record))] : [],
  );
  await store.commit([{ guards: [], writes }]);
  const [{ level, message } = { level: "", message: "" }] = await checkBeat(store, () => NOW);
  expect(`${level}: ${message}`).toMatch(says);
});

const MIB = 1024 ** 2;
const usage = (usedBytes: number) => ({ usedBytes, fileBytes: 90 * MIB, quotaBytes: 100 * MIB });

test("space: reports how full the store is, and when new tasks are refused", () => {
  const said = (share: number, closed = false) =>
    spaceFindings(usage(share * MIB), closed).map(
      ({ level, message, headline = message }) => `${level}: ${headline}`,
    );
  expect(said(10)).toEqual(["ok: 10.0 MiB of 100.0 MiB in use"]);
  expect(said(60)).toEqual(["warning: 60.0 MiB of 100.0 MiB in use"]);
  expect(said(75, true)).toEqual([
    "error: nearly full: new tasks are refused (75.0 MiB of 100.0 MiB in use)",
  ]);
  expect(spaceFindings(undefined, false)).toEqual([]);
  expect(spaceFindings(undefined, true)[0]?.level).toBe("error");
});

test("doctor: a Beat that does not lead because of its clock is named", async () => {
  const store = createMemoryStorage({ clock: createVirtualClock(NOW) }).open();
  await recordClockDoubt(store, 8 * 86_400_000);
  const says = /the Beat on .* does not lead, because its clock seems to be ahead by 8d/;
  const doubt = { code: "beat-clock", message: expect.stringMatching(says) };
  expect(await checkBeat(store, () => NOW)).toMatchObject([doubt]);
  expect(await whyNoBeat(store)).toMatchObject([
    { code: "no-beat", text: doubt.message, remedy: undefined },
  ]);
  await store.commit([{ guards: [], writes: [put(LEADER_KEY, encodeRecord(leader))] }]);
  expect(await checkBeat(store, () => NOW)).toMatchObject([{ level: "ok" }, doubt]);
  expect(await whyNoBeat(store)).toEqual([]);
});
