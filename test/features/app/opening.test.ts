/** An app with schedules whose first opening fails. */
import { expect, test } from "vitest";
import { createApp, defineSchedule, defineTask, type LogFacts } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { TroubledStore } from "../../support/troubled-store.ts";

function setUp() {
  const clock = createVirtualClock();
  const store = new TroubledStore(createMemoryStorage({ clock }).open());
  const report = defineTask({ name: "report", run: () => 1 });
  const schedules = [defineSchedule({ name: "nightly", task: report, cron: "0 3 * * *" })];
  const errors: LogFacts[] = [];
  const logger = { error: (_message: string, facts: LogFacts) => void errors.push(facts) };
  const stored = async () => {
    await using reader = await createApp({ store, clock, logger: false });
    return (await reader.schedules.get("nightly")) !== undefined;
  };
  const options = { store, clock, tasks: [report], schedules, logger };
  return { clock, store, errors, stored, options };
}

test("opening: without await, a failure is logged once, and the schedules are stored later", async () => {
  const { clock, store, errors, stored, options } = setUp();
  store.away = true;
  const coming = createApp(options);
  await clock.advance(600_000);
  expect(errors).toMatchObject([
    { schedules: ["nightly"], retrying: true, code: "STORE_UNAVAILABLE" },
  ]);
  // A request that fails meanwhile changes nothing.
  await expect(coming).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  store.away = false;
  await clock.advance(10_000);
  expect(await stored()).toBe(true);
  await (await coming).close();
});

test("opening: with await, the failure is thrown, and nothing happens later", async () => {
  const { clock, store, errors, stored, options } = setUp();
  store.away = true;
  const open = async () => await createApp(options);
  await expect(open()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  store.away = false;
  await clock.advance(60_000);
  expect([await stored(), errors]).toEqual([false, []]);
});

test("opening: without await, a schedule of another app is logged and not tried again", async () => {
  const { clock, store, errors, options } = setUp();
  await using _owner = await createApp({ ...options, name: "billing" });
  createApp({ ...options, name: "shop" });
  await clock.advance(1_000);
  const reads = store.reads.length;
  await clock.advance(60_000);
  expect(errors).toMatchObject([{ retrying: false, code: "SCHEDULE_CONFLICT" }]);
  expect(store.reads).toHaveLength(reads);
});
