/** A process without a codec stores no payload for tasks whose workers encrypt. */
import { expect, test } from "vitest";
import { chain, group } from "../../../src/canvas/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import {
  type App,
  defineSchedule,
  defineSignal,
  defineTask,
  type Store,
} from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { keysWith } from "../tags/support.ts";
import { KEY_A, withKeys } from "./keys.ts";

const CARD = "4111111111111111";
const REFUSAL = "workers of charge encrypt";
const NO_WORKER = /workers of charge encrypt, and this one has no codec.*decodeOnly/;
const ENCRYPTS = withKeys(KEY_A);
const DECODES = { codec: encrypt({ keys: [KEY_A], decodeOnly: true }) };
const go = defineSignal<string>("go");

function defineCharge(options: { readonly priority?: number } = {}) {
  return defineTask({ name: "charge", run: (_card: unknown) => {}, ...options });
}

async function* cards() {
  yield CARD;
}

/** Starts a worker that publishes the task, and takes none. Returns the function that stops it. */
async function startWorker(world: World, options: object) {
  const app = await world.app([defineCharge()], { beat: false, ...options });
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  return () => world.drive(app.close());
}

type Write = (
  app: App,
  charge: ReturnType<typeof defineCharge>,
  options: object,
) => Promise<unknown>;

const CALLS: Readonly<Record<string, Write>> = {
  delay: (_, charge, options) => charge.delay(CARD, options),
  "a delay with a key": (_, charge, options) => charge.delay(CARD, { unique: "k", ...options }),
  delayMany: (_, charge, options) => charge.delayMany([CARD], options),
  "delayMany of a stream": (_, charge, options) => charge.delayMany(cards(), options),
  signalOrStart: (_, charge, options) =>
    charge.signalOrStart(CARD, go, CARD, { id: "waits", ...options }),
  enqueue: ({ tasks }, _, options) => tasks.enqueue("charge", CARD, options),
  enqueueMany: ({ tasks }, _, options) => tasks.enqueueMany("charge", [{ input: CARD }], options),
  "a canvas": (_, charge, options) => chain(group({ charge }), charge).delay(CARD, options),
  "a schedule": ({ schedules }, _, options) =>
    schedules.upsert("bills", { task: "charge", every: "1d", input: CARD, ...options }),
};
const CHANGES: Readonly<Record<string, Write>> = {
  edit: ({ tasks }) => tasks.edit("waits", { input: CARD }),
  editMany: ({ tasks }) => tasks.editMany({ name: "charge" }, { input: CARD }),
  retry: ({ tasks }) => tasks.retry("ended", { input: CARD }),
  retryMany: ({ tasks }) => tasks.retryMany({ state: "cancelled", change: { input: CARD } }),
  resolve: ({ tasks }) => tasks.resolve("waits", { result: CARD }),
  signal: ({ tasks }) => tasks.signal("waits", go, CARD),
  ask: ({ tasks }) => tasks.ask("waits", "go", CARD),
  "an edit of a schedule": ({ schedules }) => schedules.edit("bills", { input: CARD }),
};

/** A producer that has been idle since before the workers got their codec. */
async function openForgotten(world: World) {
  const charge = defineCharge();
  const app = await world.app([charge]);
  await charge.delay(1, { id: "waits" });
  await (await charge.delay(1, { id: "ended" })).cancel();
  await app.schedules.create("bills", { task: "charge", every: "1d" });
  await startWorker(world, ENCRYPTS);
  await world.clock.advance(10_000);
  return { app, charge };
}

test.each(Object.entries({ ...CALLS, ...CHANGES }))("no codec: %s is refused", async (_, write) => {
  await using world = createWorld();
  const { app, charge } = await openForgotten(world);
  await expect(world.drive(write(app, charge, {}))).rejects.toThrow(REFUSAL);
  await expect(world.drive(write(app, charge, {}))).rejects.toThrow(REFUSAL);
  expect(await keysWith(world.store, new RegExp(CARD))).toEqual([]);
});

test.each(Object.entries(CALLS))("no codec: %s takes allowPlain", async (_, write) => {
  await using world = createWorld();
  const { app, charge } = await openForgotten(world);
  await world.drive(write(app, charge, { allowPlain: true }));
  expect(await keysWith(world.store, new RegExp(CARD))).not.toEqual([]);
});

test("no codec: other types, decodeOnly, and changes without data stay", async () => {
  await using world = createWorld();
  const { app } = await openForgotten(world);
  expect((await app.tasks.enqueue("mail", CARD)).created).toBe(true);
  const rolling = await world.app([], DECODES);
  expect((await rolling.tasks.enqueue("charge", CARD)).created).toBe(true);
  await app.tasks.signal("waits", "go");
  await app.tasks.edit("waits", { priority: 9 });
  await app.tasks.retry("ended");
  await app.schedules.edit("bills", { every: "2d" });
  expect((await app.tasks.cancel("waits")).outcome).toBe("cancelled");
});

test("no codec: a task without an input is not refused", async () => {
  await using world = createWorld();
  await startWorker(world, ENCRYPTS);
  const { tasks } = await world.app();
  await expect(tasks.enqueue("charge", 1)).rejects.toThrow(REFUSAL);
  expect((await tasks.enqueue("charge", undefined)).created).toBe(true);
});

test("no codec: a declared schedule is refused, also beside its task's definition", async () => {
  await using world = createWorld();
  await startWorker(world, ENCRYPTS);
  const declaring = (more = {}) => ({
    schedules: [defineSchedule({ name: "bills", task: "charge", every: "1d", input: 1, ...more })],
  });
  await expect(world.app([], declaring())).rejects.toThrow(REFUSAL);
  await expect(world.app([defineCharge()], declaring())).rejects.toThrow(REFUSAL);
  expect(await keysWith(world.store, /bills/)).toEqual([]);
  await world.app([defineCharge()], declaring({ allowPlain: true }));
});

test("workers with decodeOnly end the refusal once the last that encrypts is gone", async () => {
  await using world = createWorld();
  const enqueue = async () => (await world.app()).tasks.enqueue("charge", CARD);
  // The second round meets definitions that the store has had before.
  for (let round = 0; round < 2; round += 1) {
    const stopOld = await startWorker(world, ENCRYPTS);
    const stopNew = await startWorker(world, DECODES);
    await world.clock.advance(120_000);
    await expect(enqueue()).rejects.toThrow(REFUSAL);
    await stopOld();
    await world.clock.advance(120_000);
    expect((await enqueue()).created).toBe(true);
    await stopNew();
  }
});

test.each([{}, { priority: 7 }])(
  "no codec: a worker with %j does not start beside those that encrypt, nor after them",
  async (options) => {
    await using world = createWorld();
    const stop = await startWorker(world, ENCRYPTS);
    const mail = defineTask({ name: "mail", priority: 3, run() {} });
    const bare = await world.app([mail, defineCharge(options)], { beat: false });
    const refusal = { code: "INVALID_OPTIONS", message: expect.stringMatching(NO_WORKER) };
    await expect(world.drive(bare.createWorker().start())).rejects.toMatchObject(refusal);
    await stop();
    await world.clock.advance(120_000);
    await expect(world.drive(bare.createWorker().start())).rejects.toMatchObject(refusal);
    expect(await keysWith(world.store, /definition\/mail/)).toEqual([]);
    await world.drive((await world.app([mail])).createWorker().start());
  },
);

test("workers start at each stage of turning a codec on and off, and of a rollback", async () => {
  await using world = createWorld();
  let stopOld = await startWorker(world, {});
  let old = {};
  for (const next of [DECODES, ENCRYPTS, DECODES, {}, DECODES, ENCRYPTS, DECODES, {}]) {
    const stopNew = await startWorker(world, next);
    // An old worker restarts during the deploy.
    await (await startWorker(world, old))();
    await stopOld();
    await world.clock.advance(61_000);
    [old, stopOld] = [next, stopNew];
  }
  expect((await (await world.app()).tasks.enqueue("charge", CARD)).created).toBe(true);
});

test("after workers that encrypt, one run with decodeOnly lets a worker without a codec start", async () => {
  await using world = createWorld();
  await (await startWorker(world, ENCRYPTS))();
  await expect(startWorker(world, {})).rejects.toThrow(NO_WORKER);
  const stop = await startWorker(world, DECODES);
  await world.clock.advance(60_000);
  await stop();
  await startWorker(world, {});
});

test("the flag of a worker that encrypted only briefly goes with that worker", async () => {
  await using world = createWorld();
  const enqueue = async () => (await world.app()).tasks.enqueue("charge", CARD);
  await (await startWorker(world, ENCRYPTS))();
  await startWorker(world, DECODES);
  const stop = await startWorker(world, ENCRYPTS);
  await world.clock.advance(120_000);
  await expect(enqueue()).rejects.toThrow(REFUSAL);
  await stop();
  await world.clock.advance(120_000);
  expect((await enqueue()).created).toBe(true);
});

class CountedReads extends PassingStore {
  reads = 0;

  override get(...given: Parameters<Store["get"]>): ReturnType<Store["get"]> {
    this.reads += 1;
    return super.get(...given);
  }
}

test("in a store that has never had a codec, an enqueue reads nothing", async () => {
  await using world = createWorld();
  const store = new CountedReads(world.storage.open());
  const charge = defineCharge();
  await world.app([charge], { decorate: () => store });
  store.reads = 0;
  for (const idleMs of [0, 1_000, 60_000]) {
    await world.clock.advance(idleMs);
    await charge.delay(CARD);
  }
  expect(store.reads).toBe(0);
});
