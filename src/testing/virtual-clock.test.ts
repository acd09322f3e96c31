import assert from "node:assert/strict";
import { describe, test } from "vitest";
import { createVirtualClock } from "./virtual-clock.ts";

describe("virtual clock", () => {
  test("it stands still until it is moved", async () => {
    const clock = createVirtualClock(1_000);
    let fired = false;
    clock.after(10, () => {
      fired = true;
    });
    await clock.settle();
    assert.deepEqual([clock.now(), clock.monotonic(), fired], [1_000, 0, false]);
    await clock.advance(9);
    assert.deepEqual([clock.now(), clock.monotonic(), fired], [1_009, 9, false]);
    await clock.advance(1);
    assert.deepEqual([clock.now(), clock.monotonic(), fired], [1_010, 10, true]);
  });

  test("timers fire in the order of their times, then of their arming", async () => {
    const clock = createVirtualClock(0);
    const fired: string[] = [];
    const arm = (name: string, ms: number) =>
      clock.after(ms, () => fired.push(`${name} at ${clock.now()}`));
    arm("late", 20);
    arm("first", 10);
    arm("second", 10);
    arm("now", 0);
    await clock.advance(30);
    assert.deepEqual(fired, ["now at 0", "first at 10", "second at 10", "late at 20"]);
  });

  test("what a timer sets going comes to rest before the next one fires", async () => {
    const clock = createVirtualClock(0);
    const seen: string[] = [];
    const loop = async () => {
      for (let iteration = 0; iteration < 3; iteration++) {
        await clock.sleep(10);
        await new Promise<void>((resolve) => clock.nextTurn(resolve));
        seen.push(`loop ${clock.now()}`);
      }
    };
    const done = loop();
    clock.after(25, () => seen.push(`timer ${clock.now()}`));
    await clock.advance(30);
    assert.deepEqual(seen, ["loop 10", "loop 20", "timer 25", "loop 30"]);
    await done;
  });

  test("a sleep rejects with the signal's reason, and its timer is gone", async () => {
    const clock = createVirtualClock();
    const stop = new AbortController();
    const asleep = clock.sleep(1_000, stop.signal);
    stop.abort(new Error("enough"));
    await assert.rejects(asleep, /enough/);
    await assert.rejects(clock.sleep(1, stop.signal), /enough/);
    assert.equal(clock.untilNextTimer(), undefined);
  });

  test("a cancelled timer does not fire, and cancelling again is no error", async () => {
    const clock = createVirtualClock();
    let fired = false;
    const cancel = clock.after(10, () => {
      fired = true;
    });
    assert.equal(clock.untilNextTimer(), 10);
    cancel();
    cancel();
    await clock.advance(20);
    assert.equal(fired, false);
  });

  test("two callers cannot move it at once", async () => {
    const clock = createVirtualClock();
    const first = clock.advance(10);
    await assert.rejects(clock.advance(10), /already/);
    await first;
    assert.equal(clock.monotonic(), 10);
  });

  test("wall time has whole milliseconds, however fine the timers are", async () => {
    const clock = createVirtualClock(1_000);
    await clock.advance(0.7);
    assert.deepEqual([clock.now(), clock.monotonic()], [1_000, 0.7]);
    await clock.advance(0.7);
    assert.equal(clock.now(), 1_001);
  });

  test("it is moved by text, too", async () => {
    const clock = createVirtualClock();
    await clock.advance("1h");
    assert.equal(clock.monotonic(), 3_600_000);
    await assert.rejects(clock.advance("soon"), { code: "INVALID_OPTIONS" });
  });

  test("it advances until the promise settles, and no further", async () => {
    const clock = createVirtualClock(0);
    const twice = clock.sleep(10).then(() => clock.sleep(20));
    clock.after(31, () => {});
    assert.equal(await clock.until(twice.then(() => clock.now())), 30);
    assert.equal(clock.now(), 30);
    await assert.rejects(clock.until(Promise.reject(new Error("no"))), /no/);
    const never = new Promise(() => {});
    await assert.rejects(clock.until(never, 0), { code: "WAIT_TIMEOUT", message: /more time/ });
    await assert.rejects(clock.until(never), {
      code: "WAIT_TIMEOUT",
      message: /No timers are left/,
    });
    assert.equal(clock.now(), 31);
  });

  test("a leap is like a suspended host: what was due fires once, at the new time", async () => {
    const clock = createVirtualClock(0);
    const seen: string[] = [];
    const every = (ms: number) =>
      clock.after(ms, () => {
        seen.push(`${ms} at ${clock.now()}`);
        every(ms);
      });
    every(20);
    every(10);
    every(1_500);
    await clock.leap(1_000);
    assert.deepEqual(seen, ["10 at 1000", "20 at 1000"]);
    assert.deepEqual([clock.now(), clock.monotonic(), clock.uptime()], [1_000, 0, 1_000]);
    await clock.advance(10);
    assert.equal(seen.at(-1), "10 at 1010");
    await clock.leap(490);
    assert.equal(seen.at(-1), "1500 at 1500");
  });
});
