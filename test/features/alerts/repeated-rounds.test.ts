import { expect, test } from "vitest";
import { forAlerts } from "../../../src/diagnosis/gist.ts";
import { periodicDiagnosis } from "../../../src/diagnosis/periodic.ts";
import { type AlertPost, defineTask, type Store } from "../../../src/index.ts";
import { readScale } from "../../../src/probe/scale.ts";
import { del, put } from "../../../src/store/part.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { Traffic, TrafficStore } from "../../system/cost/traffic.ts";

const ROUND_BYTES = 50_000;

async function setup(world: World) {
  const run = (_: string) => Promise.reject(new Error("No secret."));
  const [mail, pay] = [defineTask({ name: "mail", run }), defineTask({ name: "pay", run })];
  const invoice = defineTask({
    name: "invoice",
    run: (_: string) => {},
    limit: [
      { key: (text: string) => text.trim(), running: 3 },
      { across: "billing", starts: "1/1d" },
    ],
  });
  const app = await world.app([mail, pay, invoice], { beat: true });
  await world.drive(
    app.createWorker({ queues: ["default"], concurrency: 100, idle: false }).start(),
  );
  const traffic = new Traffic();
  const store = new TrafficStore(app.store, traffic);
  const diagnosis = () => periodicDiagnosis(store, world.clock);
  const rounds = async (count: number) => {
    traffic.clear();
    for (let round = 0; round < count; round += 1) {
      await world.clock.advance(10_000);
      await diagnosis().problems();
    }
    return diagnosis().problems();
  };
  return { app, mail, pay, invoice, store, traffic, diagnosis, rounds };
}

function texts(length: number, bytes = 0): string[] {
  return Array.from({ length }, (_, n) => `${n}`.padEnd(bytes));
}

/** So many that each check of them costs the budget of several rounds. */
async function addNodes(world: World): Promise<void> {
  const value = encodeRecord({ host: "host", labels: {}, at: world.clock.now() });
  for (const name of texts(2_000, 100)) {
    const writes = [put(`node/${name.replaceAll(" ", "n")}`, value)];
    await world.store.commit([{ guards: [], writes }]);
  }
}

test("repeated rounds find what a fresh diagnosis finds, and read no input again", async () => {
  await using world = createWorld();
  const { app, mail, traffic, rounds } = await setup(world);
  const later = texts(250, 3_000).map((text, n) => mail.delay(text, { in: `${n + 1}h` }));
  const unserved = mail.delayMany(texts(120, 3_000), { queue: "unserved" });
  await world.drive(Promise.all([mail.delay("x".repeat(60_000)), unserved, ...later]));
  await rounds(12);
  for (let round = 0; round < 3; round += 1) {
    const findings = await rounds(1);
    expect(findings).toEqual(await diagnose(app.store, world.clock));
    expect(findings.map(({ code }) => code)).toContain("failed");
    expect(traffic.read().bytes, traffic.read().table).toBeLessThan(ROUND_BYTES);
  }
});

test("the log, the alerts and the metrics share their reads, but not what they may see", async () => {
  await using world = createWorld();
  const { mail, traffic, diagnosis, rounds } = await setup(world);
  await world.drive(mail.delay(""));
  await rounds(3);
  await rounds(1);
  const alone = traffic.read().calls;
  await diagnosis().problems(forAlerts);
  expect(JSON.stringify(await rounds(1))).toContain("secret");
  const alerts = await diagnosis().problems(forAlerts);
  expect(alerts).toMatchObject([{ code: "failed" }]);
  expect(JSON.stringify(alerts)).not.toContain("secret");
  expect(await diagnosis().problemsToReportHere()).toMatchObject([{ code: "failed" }]);
  // The metrics also read who leads.
  expect(traffic.read().calls).toBeLessThanOrEqual(alone + 1);
});

test("a backlog behind limits is sampled, and its count says so", async () => {
  await using world = createWorld();
  const { invoice, traffic, rounds } = await setup(world);
  await world.drive(invoice.delayMany(texts(600, 500)));
  await world.clock.advance(3_600_000);
  await rounds(1);
  expect((await rounds(1))[0]?.message).toMatch(/^at least \d+ invoice tasks are waiting/);
  expect(traffic.read().bytes, traffic.read().table).toBeLessThan(ROUND_BYTES);
});

test("what is not sampled is checked less often, but a new failure is found at once", async () => {
  await using world = createWorld();
  const { mail, pay, traffic, rounds } = await setup(world);
  await addNodes(world);
  await rounds(6);
  await rounds(24);
  // The last check of all nodes, of 420 kB, is paid for afterwards.
  expect(traffic.read().bytes, traffic.read().table).toBeLessThan(24 * ROUND_BYTES + 420_000);
  for (const task of [mail, pay, undefined]) {
    const handle = task && (await world.drive(task.delay("")));
    const found = (await rounds(1)).flatMap((finding) => finding.task ?? []);
    if (handle) expect(found).toContain(handle.id);
    else expect(found).toHaveLength(2);
    await rounds(1);
  }
});

test("over the budget, a new failure is still found if its first check fails", async () => {
  await using world = createWorld();
  const { pay, store, rounds } = await setup(world);
  await addNodes(world);
  await rounds(4);
  const { id } = await world.drive(pay.delay(""));
  const read = store.range.bind(store);
  store.range = (range, options) =>
    range.start.startsWith("node/")
      ? Promise.reject(new StoreUnavailableError("The store is away.", "no"))
      : read(range, options);
  await expect(rounds(1)).rejects.toThrow("away");
  store.range = read;
  expect((await rounds(1)).map(({ task }) => task)).toContain(id);
});

test("over the budget, a Beat that has returned is no longer reported", async () => {
  await using world = createWorld();
  const app = await world.app([], { beat: false });
  await addNodes(world);
  const codes = async () => {
    await world.clock.advance(10_000);
    return (await periodicDiagnosis(app.store, world.clock).problems()).map(({ code }) => code);
  };
  for (let round = 0; round < 2; round += 1) expect(await codes()).toContain("beat-missing");
  (await world.app()).createBeat().start();
  expect(await codes()).not.toContain("beat-missing");
});

test("over the budget, one check alone neither fires nor resolves an alert", async () => {
  await using world = createWorld();
  await addNodes(world);
  const told: string[] = [];
  const send = ({ findings }: AlertPost) => {
    for (const { code, status } of findings) if (code === "pause-forgotten") told.push(status);
  };
  const traffic = new Traffic();
  const decorate = (store: Store) => new TrafficStore(store, traffic);
  const mail = defineTask({ name: "mail", run: () => {} });
  const app = await world.app([mail], { beat: true, alerts: { send }, decorate });
  await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance(300_000);
  const paused = encodeRecord({ paused: { at: world.clock.now() - 2 * 86_400_000 } });
  /** Lets the next check of everything find one of two queues paused, or none. */
  const check = async (queue?: "a" | "b") => {
    const writes = ["a", "b"].map((name) =>
      name === queue ? put(`queue/${name}`, paused) : del(`queue/${name}`),
    );
    await world.store.commit([{ guards: [], writes }]);
    traffic.clear();
    while (traffic.read().bytes < 2 * ROUND_BYTES) await world.clock.advance(1_000);
  };
  for (const queue of ["a", "b", undefined] as const) await check(queue);
  expect(told).toEqual([]);
  for (const queue of ["a", "a", undefined, "a"] as const) await check(queue);
  expect(told).toEqual(["warning"]);
  for (let checks = 0; checks < 3; checks += 1) await check();
  expect(told).toEqual(["warning", "resolved"]);
});

test("leaders that last only 4 s log findings, but not each of them", async () => {
  await using world = createWorld();
  using logged = noteEvents("etask:beat:finding");
  const task = defineTask({ name: "mail", run: () => {} });
  const app = await world.app([task]);
  await world.drive(task.delay());
  await world.clock.advance(120_000);
  for (let leaders = 0; leaders < 12; leaders += 1) {
    const beat = app.createBeat();
    beat.start();
    await world.clock.advance(4_000);
    await world.drive(beat.stop());
  }
  const { length } = logged.seen.filter(({ code }) => code === "no-worker");
  expect(length).toBeGreaterThan(0);
  expect(length).toBeLessThan(6);
});

test("the newest failure is found behind a thousand others", { tags: "long" }, async () => {
  await using world = createWorld(1, undefined, { checksStates: false });
  const { mail, pay, rounds } = await setup(world);
  await world.drive(mail.delayMany(texts(1_150)));
  await world.clock.advance(30_000);
  const { id } = await world.drive(pay.delay(""));
  expect((await rounds(1)).map(({ task }) => task)).toContain(id);
});

test("an autoscaler that asks again receives the keys of a backlog, but no inputs", async () => {
  await using world = createWorld();
  const limit = { key: (text: string) => text.trim(), running: 1 };
  const task = defineTask({ name: "invoice", run: (_: string) => {}, limit });
  const traffic = new Traffic();
  const app = await world.app([task], { decorate: (store) => new TrafficStore(store, traffic) });
  await world.drive(task.delayMany(texts(100, 3_000)));
  const ask = (queue: string) => readScale(app, queue, world.clock.now(), undefined);
  await ask("default");
  await ask("other");
  traffic.clear();
  expect(await ask("default")).toMatchObject({ tasks: 100, tasksExact: true });
  expect(traffic.read().bytes, traffic.read().table).toBeLessThan(100 * 1_000);
});

test("the log and alerts share one diagnosis, also where watches are checked", async () => {
  await using world = createWorld();
  // Without a listener, the log asks for no diagnosis.
  using _logged = noteEvents("etask:beat:finding");
  let rounds = 0;
  const decorate = (below: Store) => {
    const store = new LossyStore(below);
    store.range = (range, options) => {
      if (range.start === "node/") rounds += 1;
      return below.range(range, options);
    };
    return store;
  };
  const mail = defineTask({ name: "mail", run: () => {} });
  const app = await world.app([mail], { beat: true, alerts: { send() {} }, decorate });
  await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance(60_000);
  rounds = 0;
  await world.clock.advance(300_000);
  expect(rounds).toBe(30);
});
