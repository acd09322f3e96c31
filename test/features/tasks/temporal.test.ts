/** Every time and duration takes a value of `Temporal`, and its text. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { defineSignal, defineTask, retryAt, snooze } from "../../../src/index.ts";
import { signBody, verifySignature } from "../../../src/kinds/http/signature.ts";
import { testApp } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";

const HOUR_MS = 3_600_000;
const { Duration, Instant, PlainDate, PlainDateTime } = Temporal;
const hours = (count: number) => Duration.from({ hours: count });
const job = defineTask({ name: "job", run: () => "done" });

/** A value as it is, and as a step returns it. */
const FORMS: [string, <T extends object>(value: T) => T | string][] = [
  ["a value", (value) => value],
  ["its text", (value) => JSON.parse(JSON.stringify(value))],
];

describe.each(FORMS)("%s", (_, form) => {
  test("delays a task", async () => {
    await using world = createWorld();
    const app = await world.app([job]);
    const due = Instant.fromEpochMilliseconds(world.clock.now() + HOUR_MS);
    const zoned = due.toZonedDateTimeISO("Asia/Kolkata");
    for (const options of [{ in: form(hours(1)) }, { at: form(due) }, { at: form(zoned) }]) {
      const { id } = await job.delay(undefined, options);
      expect((await app.tasks.get(id))?.dueAt?.getTime()).toBe(due.epochMilliseconds);
    }
  });

  test("keeps a result", async () => {
    await using world = createWorld();
    const kept = defineTask({ name: "kept", retention: form(hours(3)), run: () => {} });
    const app = await world.app([kept]);
    await world.drive(app.createWorker().start());
    const { id } = await world.drive(kept.delay());
    await world.clock.advance(Duration.from({ minutes: 175 }));
    expect((await app.tasks.get(id))?.state).toBe("succeeded");
    await world.clock.advance("10m");
    expect(await app.tasks.get(id)).toBeUndefined();
  });

  test("limits an attempt", async () => {
    const run = () => new Promise(() => {});
    const hanging = defineTask({ name: "hanging", timeout: form(Duration.from("PT1M")), run });
    await using world = createWorld();
    await world.drive((await world.app([hanging])).createWorker({ drain: 0 }).start());
    const end = await world.drive((await hanging.delay()).settle());
    expect(end).toMatchObject({ state: "failed", error: { code: "ATTEMPT_TIMEOUT" } });
  });

  test("ends the pause of a limit", async () => {
    await using world = createWorld();
    const limited = defineTask({ name: "limited", limit: { running: 1 }, run: () => {} });
    const app = await world.app([limited]);
    await world.drive(app.createWorker().start());
    await world.drive(app.limits.pause("limited", form(Duration.from({ minutes: 10 }))));
    const handle = await world.drive(limited.delay());
    await world.clock.advance("9m");
    expect((await handle.state()).state).toBe("pending");
    await world.clock.advance("2m");
    expect((await handle.state()).state).toBe("succeeded");
  });

  test("ends the sleeps and waits of a workflow", async () => {
    const trial = defineTask({
      name: "trial",
      async run(_: undefined, ctx) {
        const times = [ctx.now()];
        const start = Instant.fromEpochMilliseconds(ctx.now()).toZonedDateTimeISO("Europe/Berlin");
        await ctx.sleep("week", form(Duration.from({ weeks: 1, hours: 1 })));
        times.push(ctx.now());
        await ctx.sleep("end", form(start.add({ hours: 200 })));
        times.push(ctx.now());
        await ctx.waitFor(defineSignal("paid"), { timeout: form(hours(2)) });
        times.push(ctx.now());
        await ctx.sleep("past", form(hours(-1)));
        return [...times, ctx.now()].map((at) => Math.round((at - Number(times[0])) / HOUR_MS));
      },
    });
    await using t = await testApp({ tasks: [trial] });
    expect(await t.run(trial, undefined)).toEqual([0, 169, 200, 202, 202]);
  });

  test("puts an attempt off", () => {
    expect(snooze(form(hours(1)))).toEqual(snooze("1h"));
    expect(retryAt(form(hours(1)))).toEqual(retryAt("1h"));
    expect(retryAt(form(Instant.from("2030-01-01T00:00Z")))).toEqual(retryAt("2030-01-01T00:00Z"));
  });

  test("times a schedule, and filters a list", async () => {
    await using world = createWorld();
    const app = await world.app([job], { beat: false });
    const start = Instant.fromEpochMilliseconds(world.clock.now() + HOUR_MS);
    const timing = { every: form(hours(2)), start: form(start), catchUp: form(hours(4)) };
    await world.drive(app.schedules.create("report", { task: "job", ...timing }));
    expect((await app.schedules.get("report"))?.nextRun?.getTime()).toBe(start.epochMilliseconds);
    await job.delay();
    await world.clock.advance("2h");
    const countSince = async (since: Temporal.Instant | Temporal.Duration) =>
      (await world.drive(app.tasks.list({ since: form(since) }))).items.length;
    const counts = [start, hours(1), hours(3)].map(countSince);
    expect(await Promise.all(counts)).toEqual([0, 0, 1]);
  });

  test.each([
    [{ in: Duration.from({ months: 1 }) }, /Months and years vary in length: use days or weeks/],
    [{ in: Duration.from({ years: 1, days: 1 }) }, /Months and years vary/],
    [{ in: hours(-1) }, /in must be a duration from 0/],
    [{ in: Instant.from("2030-01-01T00:00Z") }, /in must be a duration/],
    [{ retention: Instant.from("2030-01-01T00:00Z") }, /retention must be a duration/],
    [{ at: PlainDateTime.from("2030-01-01T09:00") }, /2030-01-01T09:00:00.* a zone/],
    [{ at: PlainDate.from("2030-01-01") }, /2030-01-01.* a zone/],
    [{ at: hours(1) }, /at must be a Date/],
  ])("is refused in %j", async (options, reason) => {
    await using world = createWorld();
    await world.app([job]);
    const given = Object.entries(options).map(([name, value]) => [name, form(value)]);
    await expect(job.delay(undefined, Object.fromEntries(given))).rejects.toThrow(reason);
  });
});

test.each([
  ["2030-10-27T02:30+02:00[Europe/Berlin]", "2030-10-27T00:30:00.000Z"],
  ["2030-10-27T02:30:00.123456789+01:00[Europe/Berlin][u-ca=hebrew]", "2030-10-27T01:30:00.123Z"],
  ["2030-10-27T02:30[Europe/Berlin]", /Put the zone's offset before its name/],
])("the text %s names one instant, or is refused", async (at, expected) => {
  await using world = createWorld();
  const app = await world.app([job]);
  const dueAt = async () => (await app.tasks.get((await job.delay(undefined, { at })).id))?.dueAt;
  expect(await dueAt().then((it) => it?.toJSON(), String)).toMatch(expected);
});

test("the text of a Duration means what Temporal says", async () => {
  const count = fc.nat(100);
  const fields = { weeks: fc.nat(3), days: fc.nat(3), hours: count, minutes: count };
  const parts = { ...fields, seconds: count, milliseconds: count, microseconds: count };
  const property = fc.property(fc.record(parts, { requiredKeys: ["seconds"] }), (given) => {
    const { weeks = 0, days = 0 } = given;
    const ms = Duration.from({ ...given, weeks: 0, days: 7 * weeks + days }).total("milliseconds");
    expect(snooze(Duration.from(given))).toMatchObject({ delayMs: Math.round(ms) });
  });
  await fc.assert(property);
});

test.each([60_000, "1m", "PT1M", Duration.from("PT1M")])("a signature expires after %s", (age) => {
  const [secret, body, now] = ["s".repeat(32), "{}", 1_900_000_000_000];
  const header = signBody(secret, body, now);
  const isValidAfter = (ms: number) =>
    verifySignature(secret, header, body, { toleranceMs: age, clock: { now: () => now + ms } });
  expect([59_000, 61_000].map(isValidAfter)).toEqual([true, false]);
});

describe("an instance of a class", () => {
  class Span {
    readonly #ms = 5_000;
    valueOf() {
      return this.#ms;
    }
  }

  test.each([new Span(), new Date(), new Map([["in", "1h"]]), Promise.resolve({}), hours(1)])(
    "is not taken for empty options: %o",
    async (instance) => {
      await using world = createWorld();
      const app = await world.app([job]);
      const given = instance as never;
      const refused = { code: "INVALID_OPTIONS" };
      await expect(job.delay(undefined, given)).rejects.toMatchObject(refused);
      await expect(job.delay(undefined, { retry: given })).rejects.toMatchObject(refused);
      await expect(app.tasks.list(given)).rejects.toMatchObject(refused);
      await expect(app.tasks.wait("a", given)).rejects.toMatchObject(refused);
      await expect(app.tasks.enqueueMany("job", [{}], given)).rejects.toMatchObject(refused);
    },
  );

  test("counts as options if it has one, or hides nothing", async () => {
    class Later {
      readonly in = "1h";
    }
    class Timeout {
      get soft() {
        return "1m";
      }
    }
    await using world = createWorld();
    await world.app([job]);
    await job.delay(undefined, { timeout: new Timeout() });
    await job.delay(undefined, new (class NoneSet {})());
    expect((await (await job.delay(undefined, new Later())).state()).state).toBe("scheduled");
  });
});
