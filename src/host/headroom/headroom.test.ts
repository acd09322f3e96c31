import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { HostSample } from "../meter/host-meter.ts";
import {
  type HeadroomState,
  type Judgement,
  judgeHeadroom,
  nextHeadroom,
  type Obstacle,
  obstaclesOf,
} from "./headroom.ts";
import { resolveIdleOptions } from "./idle-options.ts";

const CALM_MS = 5_000;
const AT_REST: HostSample = {
  cpuUsed: 0,
  cpuOthers: 0,
  memoryFree: 1,
  eventLoopDelayMs: 0,
  diskWait: 0,
};
const NOTHING: Judgement = { over: [], high: [] };
const CPU: Judgement = { over: ["cpu"], high: ["cpu"] };
/** Between the lower and the upper limit. */
const NEARLY: Judgement = { over: [], high: ["cpu"] };

/** The states after each sample, taken a second apart. */
function after(...judgements: readonly Judgement[]): HeadroomState[] {
  const states: HeadroomState[] = [];
  for (const [second, judgement] of judgements.entries()) {
    states.push(nextHeadroom(states.at(-1), judgement, second * 1_000, CALM_MS));
  }
  return states;
}

function times<T>(count: number, value: T): T[] {
  return Array.from({ length: count }, () => value);
}

test("headroom: the first sample decides alone", () => {
  expect(after(NOTHING).map(({ idle }) => idle)).toEqual([true]);
  expect(after(NEARLY).map(({ idle }) => idle)).toEqual([true]);
  expect(after(CPU).map(({ idle }) => idle)).toEqual([false]);
});

test("headroom: it ends with the second sample in a row over a limit, not the first", () => {
  const states = after(NOTHING, CPU, NOTHING, CPU, NEARLY, CPU, CPU);
  expect(states.map(({ idle }) => idle)).toEqual([true, true, true, true, true, true, false]);
});

test("headroom: it returns when every reading was below its lower limit for a while", () => {
  const states = after(CPU, ...times(5, NOTHING));
  expect(states.map(({ idle }) => idle)).toEqual([false, false, false, false, false, true]);
  const disturbed = after(CPU, NOTHING, NOTHING, NEARLY, ...times(5, NOTHING));
  expect(disturbed.map(({ idle }) => idle)).toEqual([...times(8, false), true]);
});

test("headroom: the obstacles are those seen within that time", () => {
  const memory: Judgement = { over: ["memory"], high: ["memory"] };
  const states = after(CPU, memory, ...times(4, memory));
  expect(states.map(obstaclesOf)).toEqual([["cpu"], ...times(4, ["cpu", "memory"]), ["memory"]]);
});

test("headroom: samples are held against two limits", () => {
  const limits = resolveIdleOptions({ cpu: 0.5, memoryFree: 0.08, eventLoopDelay: 50 });
  const judged = (sample: Partial<HostSample>, probe?: "yes" | "no" | "failed") =>
    judgeHeadroom({ ...AT_REST, ...sample }, limits, probe);
  expect(judged({})).toEqual(NOTHING);
  expect(judged({}, "yes")).toEqual(NOTHING);
  expect(judged({ cpuUsed: 1, cpuOthers: 0.4 })).toEqual(NOTHING);
  expect(judged({ cpuOthers: 0.45 })).toEqual(NEARLY);
  expect(judged({ cpuOthers: 0.51 })).toEqual(CPU);
  expect(judged({ memoryFree: 0.09 })).toEqual({ over: [], high: ["memory"] });
  expect(judged({ memoryFree: 0.07 })).toEqual({ over: ["memory"], high: ["memory"] });
  expect(judged({ eventLoopDelayMs: 45 })).toEqual({ over: [], high: ["event-loop"] });
  expect(judged({ eventLoopDelayMs: 51 }).over).toEqual(["event-loop"]);
  expect(judged({ diskWait: 0.45 })).toEqual({ over: [], high: ["disks"] });
  expect(judged({ diskWait: 0.51 })).toEqual({ over: ["disks"], high: ["disks"] });
  expect(judged({ diskWait: undefined })).toEqual(NOTHING);
  expect(judged({}, "no")).toEqual({ over: ["probe"], high: ["probe"] });
  expect(judged({}, "failed").over).toEqual(["probe-failed"]);
});

test("headroom: extreme limits turn conditions off", () => {
  const limits = resolveIdleOptions({ cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" });
  const worst = {
    cpuUsed: 1,
    cpuOthers: 1,
    memoryFree: 0,
    eventLoopDelayMs: 1_000,
    diskWait: 1,
  };
  expect(judgeHeadroom(worst, limits, undefined)).toEqual(NOTHING);
});

const obstacle = fc.constantFrom<Obstacle>("cpu", "memory", "disks", "event-loop", "probe");
const judgement = fc
  .record({ over: fc.uniqueArray(obstacle), nearly: fc.uniqueArray(obstacle) })
  .map(({ over, nearly }): Judgement => ({ over, high: [...new Set([...over, ...nearly])] }));

test("property: headroom ends only after two samples over, and comes back only after calm", async () => {
  await fc.assert(
    fc.property(fc.array(judgement, { maxLength: 60 }), (judgements) => {
      const states = after(...judgements);
      for (const [index, { idle }] of states.entries()) {
        const before = states[index - 1];
        const lately = judgements.slice(Math.max(0, index - 4), index + 1);
        if (idle && before?.idle === false) {
          expect(lately).toHaveLength(5);
          expect(lately.every(({ high }) => high.length === 0)).toBe(true);
        }
        if (!idle && before?.idle === true) {
          expect(lately.slice(-2).every(({ over }) => over.length > 0)).toBe(true);
        }
        expect(obstaclesOf(states[index] as HeadroomState).length > 0).toBe(!idle);
      }
    }),
  );
});

test("property: a host that stays busy or calm ends up in that state from any other", async () => {
  await fc.assert(
    fc.property(fc.array(judgement, { maxLength: 30 }), (judgements) => {
      expect(after(...judgements, CPU, CPU).at(-1)?.idle).toBe(false);
      expect(after(...judgements, ...times(6, NOTHING)).at(-1)?.idle).toBe(true);
    }),
  );
});
