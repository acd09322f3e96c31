/** An operator's change of settings is made once, although the store's answer is lost. */
import { expect, test } from "vitest";
import { type App, createApp, defineTask } from "../../../src/index.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";

const callWith = (running: number) =>
  defineTask({ name: "call", limit: { across: "api", running }, run(_: number) {} });

interface Settings {
  readonly prefix: string;
  set(app: App, value: number, options?: object): Promise<unknown>;
  get(app: App): Promise<{ readonly value: unknown; readonly revision: number }>;
}

const LIMIT: Settings = {
  prefix: "limit/",
  set: (app, running, options) => app.limits.set("api", { running, ...options }),
  get: (app) => app.limits.get("api").then(({ count, revision }) => ({ value: count, revision })),
};
const QUEUE: Settings = {
  prefix: "queue/",
  set: (app, concurrency, options) => app.queues.set("mail", { concurrency, ...options }),
  get: (app) => app.queues.get("mail").then((it) => ({ ...it, value: it.settings.concurrency })),
};
const SCHEDULE: Settings = {
  prefix: "schedule/",
  set: (app, input, options) => app.schedules.edit("daily", { input, ...options }),
  get: (app) =>
    app.schedules.get("daily").then((it) => ({ revision: it?.revision ?? 0, value: it?.input })),
};

/** Two operators. The first loses the answer to its next write below `prefix`. */
async function operators(world: World, prefix: string, options = {}) {
  let isDue = false;
  const other = await world.app([callWith(2)], options);
  await other.schedules.create("daily", { task: "call", input: 1, every: "1d" });
  await other.queues.set("mail", { concurrency: 1 });
  const unlucky = await world.app([callWith(2)], {
    ...options,
    decorate: losingAnswer(world, prefix, () => isDue),
  });
  isDue = true;
  return { unlucky, other };
}

test.each(
  [LIMIT, QUEUE, SCHEDULE].flatMap((settings) => [
    { ...settings, options: {} },
    { ...settings, options: withKeys(KEY_A) },
  ]),
)("lost answer: a change in $prefix succeeds, and spares a later one (%#)", async (settings) => {
  for (const isGuarded of [false, true]) {
    for (const later of [undefined, 9]) {
      await using world = createWorld();
      const { unlucky, other } = await operators(world, settings.prefix, settings.options);
      const { revision: ifRevision } = await settings.get(other);
      const change = settings.set(unlucky, 7, isGuarded ? { ifRevision } : {});
      await world.until(async () => (await settings.get(other)).value === 7);
      if (later) await settings.set(other, later);
      expect(await world.drive(change)).not.toMatchObject({ changed: false });
      expect((await settings.get(other)).value).toBe(later ?? 7);
    }
  }
});

test("lost answer: the outcome is unknown if the limit was removed since", async () => {
  await using world = createWorld();
  const { unlucky, other } = await operators(world, LIMIT.prefix);
  const change = LIMIT.set(unlucky, 7).catch((error: unknown) => error);
  await world.until(async () => (await LIMIT.get(other)).value === 7);
  await other.limits.remove("api");
  await world.app([callWith(3)]);
  expect(await world.drive(change)).toMatchObject({
    applied: "unknown",
    message: expect.stringContaining("etask limits get api"),
  });
  expect((await LIMIT.get(other)).value).toBe(3);
});

test("lost answer: a removal succeeds, and spares the next declaration", async () => {
  await using world = createWorld();
  const { unlucky, other } = await operators(world, LIMIT.prefix);
  const removal = unlucky.limits.remove("api");
  await world.until(async () => (await world.store.get("limit/api")) === undefined);
  await world.app([callWith(3)]);
  expect(await world.drive(removal)).toMatchObject({ changed: true });
  expect((await LIMIT.get(other)).value).toBe(3);
});

test("lost answer: a declaration is stored again after a removal", async () => {
  await using world = createWorld();
  const other = await world.app([callWith(2)]);
  const { clock, random, storage } = world;
  const store = losingAnswer(world, LIMIT.prefix)(storage.open());
  const tasks = [callWith(3)];
  const opening = createApp({ store, clock, random, tasks, logger: false }).then((app) => app);
  await world.until(async () => (await LIMIT.get(other)).value === 3);
  await other.limits.remove("api");
  const app = await world.drive(opening);
  expect((await LIMIT.get(other)).value).toBe(3);
  await world.drive(app.close());
});
