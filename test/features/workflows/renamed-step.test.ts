/** A deploy renames a step: what etask says about it, and what ends the incident. */
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { type AlertPost, type AppOptions, defineTask } from "../../../src/index.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";
import { KEY_A } from "../encryption/keys.ts";
import { deployed, inOrder, packed } from "./deployed.ts";

const CAUSE = 'release "v2" requests the step "pay" where the history has the step "charge"';
const HINT =
  'If the code has no step "charge" any more because it was renamed, deploy it with formerly: ' +
  '["charge"]; or else guard the change with ctx.since';
const CAUTION =
  "A rollback would pause the workflows that have taken the new path; if a guard pauses some " +
  "of them, remove its condition once the older workflows have ended";
const EXITS = `${HINT}. ${CAUTION}`;

/** Thirteen orders of v1 that v2 has paused, and seventeen of v2 that wait. */
async function incident(options: Pick<AppOptions, "codec"> = {}) {
  const world = createWorld();
  const charged: string[] = [];
  const posts: AlertPost[] = [];
  const alerts = { send: (post: AlertPost) => void posts.push(post) };
  const idle = defineTask({ name: "idle", queue: "other", run() {} });
  // This process has no key.
  const watcher = await world.app([idle], { alerts });
  await world.drive(watcher.createWorker({ queues: ["other"] }).start());
  const appWith = (name: string, formerly: string[] = []) => {
    const order = defineTask({
      name: "order",
      async run(_: undefined, ctx) {
        await ctx.step(name, () => charged.push(ctx.id), { formerly });
        await ctx.waitFor(packed);
      },
    });
    return world.app([order], { ...options });
  };
  let stop = async () => {};
  const deploy = async (release: string, name: string, formerly?: string[]) => {
    await world.drive(stop());
    const app = await appWith(name, formerly);
    const worker = app.createWorker({ release, awake: 0 });
    await world.drive(worker.start());
    stop = () => worker.stop();
    const place = async (count: number) => {
      const ids = Array.from({ length: count }, (_, index) => `${release}-${index}`);
      await world.drive(
        Promise.all(ids.map((id) => app.tasks.enqueue("order", undefined, { id }))),
      );
      await world.clock.advance("2m");
      return ids;
    };
    const pack = async (ids: string[]) => {
      await world.drive(Promise.all(ids.map((id) => app.tasks.signal(id, packed.name))));
      await world.clock.advance("10s");
    };
    return { place, pack };
  };
  const older = await (await deploy("v1", "charge")).place(13);
  const bad = await deploy("v2", "pay");
  const newer = await bad.place(17);
  await bad.pack(older);
  return {
    ...{ world, watcher, posts, charged, older, newer, appWith, deploy },
    async states(ids: string[]) {
      const whys = await world.drive(Promise.all(ids.map((id) => watcher.tasks.why(id))));
      return [...new Set(whys.map(({ reasons }) => reasons[0].code))];
    },
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

test("renamed step: one deploy with formerly finishes both groups, and charges once", async () => {
  await using shop = await incident();
  const { world, older, newer } = shop;
  const replay = async (name: string, formerly?: string[]) =>
    world.drive((await shop.appWith(name, formerly)).tasks.replay());
  expect(await shop.states(older)).toEqual(["replay-failed"]);
  expect(await replay("charge")).toMatchObject({ checked: 30, affected: 17 });
  expect(await replay("pay", ["charge"])).toMatchObject({ checked: 30, affected: 0 });
  await (await shop.deploy("v3", "pay", ["charge"])).pack(newer);
  expect(await shop.states([...older, ...newer])).toEqual(["succeeded"]);
  expect(shop.charged.toSorted()).toEqual([...older, ...newer].toSorted());
});

test("renamed step: a rollback pauses the newer group, until formerly lists its name", async () => {
  await using shop = await incident();
  const { older, newer } = shop;
  await (await shop.deploy("v1", "charge")).pack(newer);
  expect([await shop.states(older), await shop.states(newer)]).toEqual([
    ["succeeded"],
    ["replay-failed"],
  ]);
  await shop.deploy("v3", "charge", ["pay"]);
  await shop.world.clock.advance("10s");
  expect(await shop.states(newer)).toEqual(["succeeded"]);
  expect(shop.charged).toHaveLength(30);
});

test.each([
  ["plain", {}],
  ["encrypted", { codec: encrypt({ keys: [KEY_A] }) }],
])("renamed step: the alert, why and the log name the exits, with %s data", async (_, options) => {
  using pauses = noteEvents("etask:task:paused");
  await using shop = await incident(options);
  const { reasons } = await shop.world.drive(shop.watcher.tasks.why("v1-0"));
  expect(reasons[0]).toMatchObject({
    text: expect.stringContaining(`It is paused, because ${CAUSE}. ${EXITS}`),
    command: "etask tasks get v1-0",
  });
  expect(reasons[0].fix).toBeUndefined();
  const logged = pauses.seen.find(({ id }) => id === "v1-0");
  expect(logged?.failure.message).toContain(
    `"pay" where the history has the step "charge". ${EXITS}`,
  );
  await shop.world.until(() => shop.posts.length > 0);
  const text = shop.posts[0]?.text ?? "";
  const [, id = ""] = /get (v1-\d+)/.exec(text) ?? [];
  const command = `etask tasks get ${id}`;
  for (const part of [CAUSE.slice(1), HINT, CAUTION, command]) expect(text).toContain(part);
});

test("renamed step: the plan of an acceptance cautions, and scripts skip nothing", async () => {
  await using shop = await incident();
  const { world, watcher } = shop;
  const options = { acceptCode: true, dryRun: true } as const;
  const cautions = [
    'If "pay" is the step "charge" under a new name, its work would be done again. Deploy it ' +
      'with formerly: ["charge"] instead.',
  ];
  const plan = await world.drive(watcher.tasks.retry("v1-0", options));
  expect(plan).toMatchObject({ warnings: [], cautions });
  const all = await world.drive(watcher.tasks.retryMany({ ...options, skipWarnings: true }));
  expect(all).toMatchObject({ retried: 13, warnings: [], cautions });
});

test.each([
  ["a replaced wait", inOrder("charge", "refund")],
  ["an early return", inOrder()],
])("renamed step: formerly is not offered for %s", async (_, code) => {
  await using order = await deployed(inOrder("charge", "wait"));
  order.deploy(code);
  await order.wake();
  const plan = await order.world.drive(order.handle.retry({ acceptCode: true, dryRun: true }));
  expect((await order.why())?.text).toContain(
    ". Deploy code that guards the change with ctx.since.",
  );
  expect(plan.cautions).toBeUndefined();
});
