/** No stored task is missing from the index of tasks: in an upgrade, a restore, or a full part. */
import { expect, test } from "vitest";
import { encodeJson, fieldsIn } from "../../../src/base/values/json.ts";
import { type App, defineTask } from "../../../src/index.ts";
import type { StoreInbox } from "../../../src/store/inbox.ts";
import { PART_OPS_MAX } from "../../../src/store/limits.ts";
import { del, type Part, put, type Write } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { StoreDeniedError } from "../../../src/store/store-errors.ts";
import { addMissingEntries, dropStaleEntries } from "../../../src/task/processes/index-repair.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { hasWholeIndex } from "../../../src/task/records/meta.ts";
import { testInbox } from "../../../src/testing/test-inbox.ts";
import { putting } from "../../support/commit-holds.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { restorable } from "../../support/restorable.ts";
import { createWorld, type World } from "../../support/world.ts";

const keysOf = async ({ store }: World, prefix: string) =>
  (await store.range(prefixRange(prefix))).entries.map(({ key }) => key);
const upgrade = (world: World) => world.drive(upgradeLayout(world.store, world));
const isWhole = ({ storage }: World) => hasWholeIndex(storage.get("meta"));

async function idsOf(app: App, options: Parameters<App["tasks"]["list"]>[0]) {
  const { items, cursor } = await app.tasks.list({ ...options, limit: 1_000 });
  expect(cursor).toBeUndefined();
  return items.map(({ id }) => id).toSorted();
}

function defineShop() {
  const mail = defineTask({
    name: "mail",
    retry: { attempts: 1 },
    retention: "10m",
    run(fails: boolean) {
      if (fails) throw new Error("No.");
    },
  });
  const order = defineTask({
    name: "order",
    retention: "10m",
    retry: { attempts: 1 },
    run: (fails: boolean, ctx) => ctx.run(mail, fails),
  });
  return { mail, order };
}

test("upgrade: indexes all tasks while a worker runs, and retention removes the entries", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { mail, order } = defineShop();
  const app = await world.app([mail, order]);
  await app.createWorker({ queues: ["default"], concurrency: 20 }).start();
  const inputs = Array.from({ length: 40 }, (_, n) => n % 10 === 0);
  await mail.delayMany(inputs);
  await mail.delayMany(inputs, (_, n) => ({ in: `${n}s` }));
  await order.delayMany([true, false]);
  const waiting = await mail.delay(false, { queue: "unserved" });
  await world.clock.advance("1s");
  expect([...(await keysOf(world, "by/")), ...(await keysOf(world, "lane/"))]).toEqual([]);

  expect(await upgrade(world)).toEqual({ from: 3, to: 4, changed: true, older: [] });
  const all = await idsOf(app, {});
  expect(all).toHaveLength(85);
  expect(await idsOf(app, { latest: true })).toEqual(all);
  expect(await idsOf(app, { name: ["mail", "order"] })).toEqual(all);
  expect(await upgrade(world)).toMatchObject({ from: 4, changed: false });

  await waiting.cancel();
  await world.clock.advance("15m");
  expect([...(await keysOf(world, "task/")), ...(await keysOf(world, "by/"))]).toEqual(["task/~"]);
});

test("upgrade: lists scan after an interruption, and a second run completes it", async () => {
  class Dying extends PassingStore {
    override commit(parts: readonly Part[]) {
      const isLate = parts.some(({ writes }) => writes[0]?.key.endsWith("/t7"));
      return isLate ? Promise.reject(new StoreDeniedError("Killed.")) : super.commit(parts);
    }
  }
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { mail } = defineShop();
  const app = await world.app([mail]);
  await mail.delayMany(Array(10).fill(false), (_, n) => ({ id: `t${n}`, in: "1h" }));
  await expect(world.drive(upgradeLayout(new Dying(world.store), world))).rejects.toThrow("Killed");
  expect(isWhole(world)).toBe(false);
  expect(await idsOf(app, { state: "scheduled" })).toHaveLength(10);
  expect(await upgradeLayout(world.store, { ...world, dryRun: true })).toMatchObject({
    changed: false,
    resumes: true,
  });
  const resumedAt = world.clock.now();
  expect(await upgrade(world)).toMatchObject({ changed: true, resumes: true });
  expect(world.clock.now() - resumedAt).toBeLessThan(1_000);
  expect(isWhole(world)).toBe(true);
  expect(await idsOf(app, { state: "scheduled" })).toHaveLength(10);
});

test("upgrade: a producer that has not heard of it writes its entries", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { mail } = defineShop();
  const app = await world.app([mail]);
  const early = await mail.delay(false, { id: "early" });
  await upgrade(world);
  await early.cancel();
  expect(await idsOf(app, { state: "cancelled" })).toEqual(["early"]);
});

test("upgrade: a commit that was under way throughout gets its entries afterwards", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { mail } = defineShop();
  const app = await world.app([mail]);
  const held = await world.hold(putting("due/"), () => mail.delay(false, { id: "slow", in: "1h" }));
  await upgrade(world);
  await held.release();
  expect(await idsOf(app, { state: "scheduled" })).toEqual(["slow"]);
});

test("upgrade: a late entry is not written for a state that its task has left", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { mail } = defineShop();
  const other = await world.app([], { beat: false });
  class Overtaken extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const results = await super.commit(parts);
      if (parts.some(putting("due/"))) await other.tasks.cancel("slow");
      return results;
    }
  }
  await world.app([mail], { beat: false, decorate: (store) => new Overtaken(store) });
  const slow = await world.hold(putting("due/"), () => mail.delay(false, { id: "slow", in: "1h" }));
  await upgrade(world);
  await slow.release();
  expect(await keysOf(world, "by/")).toEqual([expect.stringMatching(/^by\/cancelled\//)]);
});

test("upgrade: repeats the work that a restore has undone", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { decorate, mark, back } = restorable(world);
  const { mail } = defineShop();
  const app = await world.app([mail]);
  await mail.delay(false, { id: "delayed", in: "1h" });
  let isRestored = false;
  class Restored extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const isFirstEntry = !isRestored && parts.some(putting("by/"));
      if (isFirstEntry) mark();
      const results = await super.commit(parts);
      if (isFirstEntry) await restore();
      return results;
    }
  }
  const restored = Promise.withResolvers<void>();
  const restore = () => {
    isRestored = true;
    return restored.promise;
  };
  const upgraded = upgradeLayout(new Restored(decorate(world.storage.open())), world);
  await world.until(() => isRestored);
  await back();
  restored.resolve();
  await world.drive(upgraded);
  expect([isWhole(world), await idsOf(app, { state: "scheduled" })]).toEqual([true, ["delayed"]]);
});

test("index: a lane that a restore has lost is written again", async () => {
  await using world = createWorld();
  const { decorate, mark, back } = restorable(world);
  const { mail } = defineShop();
  const app = await world.app([mail], { decorate });
  mark();
  await world.drive(mail.delay(false, { id: "lost" }));
  // The second enqueue begins before the loss is known.
  const restoring = back({ outageMs: 1_000 });
  const during = mail.delay(false, { id: "during" });
  await restoring;
  await world.drive(during);
  expect(await world.drive(idsOf(app, { name: "mail" }))).toEqual(["during"]);
});

test("index: a task from a transaction is listed", async () => {
  class WithInbox extends PassingStore {
    override get inbox() {
      return testInbox(this.below);
    }
  }
  await using world = createWorld();
  const { mail } = defineShop();
  const app = await world.app([mail], { decorate: (store) => new WithInbox(store) });
  await mail.delay(false, { id: "now", tx: {} as never });
  await mail.delay(false, { id: "later", in: "1h", tx: {} as never });
  expect(await idsOf(app, { name: "mail" })).toEqual(["later", "now"]);
});

test("upgrade: a task from a transaction that stays open throughout is listed", async () => {
  const open: Parameters<StoreInbox["put"]>[] = [];
  class WithOpenTransaction extends PassingStore {
    override get inbox() {
      const put: StoreInbox["put"] = async (...given) => open.push(given);
      return { ...testInbox(this.below), put };
    }
  }
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { mail } = defineShop();
  const app = await world.app([mail], { decorate: (store) => new WithOpenTransaction(store) });
  await mail.delay(false, { id: "now", tx: {} as never });
  await mail.delay(false, { id: "later", in: "1h", tx: {} as never });
  await upgrade(world);
  for (const given of open) await testInbox(world.store).put(...given);
  expect(await idsOf(app, { name: "mail" })).toEqual(["later", "now"]);
});

test("upgrade: deletes the entries that an older release has left behind", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const left = put("by/scheduled/default/mail/8000000000000/gone", new Uint8Array());
  await world.store.commit([{ guards: [], writes: [left] }]);
  await upgrade(world);
  expect(await keysOf(world, "by/")).toEqual([]);
});

test("repair: corrects the index after a process without it has changed tasks", async () => {
  class OlderRelease extends PassingStore {
    override commit(parts: readonly Part[]) {
      const isKnown = ({ key }: Write) => !/^(by|lane)\//.test(key);
      const withoutListed = (write: Write): Write =>
        write.op === "put" && write.key.startsWith("expire/")
          ? { ...write, value: encodeJson({ ...fieldsIn(write.value), listed: undefined }) }
          : write;
      const older = parts.map((part) => {
        const writes = part.writes.filter(isKnown).map(withoutListed);
        return { ...part, writes: writes.length > 0 ? writes : [del("lane/none")] };
      });
      return super.commit(older);
    }
  }
  await using world = createWorld();
  const { mail } = defineShop();
  const app = await world.app([mail]);
  const older = await world.app([], { decorate: (store) => new OlderRelease(store) });
  await app.createWorker({ queues: ["default"] }).start();
  await mail.delayMany([false, true]);
  for (const id of ["cancelled", "moved", "removed"]) await mail.delay(false, { id, in: "1h" });
  await world.clock.advance("1s");
  await older.tasks.cancel("cancelled");
  await older.tasks.edit("moved", { queue: "other", in: 0 });
  await older.tasks.remove("removed");
  const repair = async (dryRun: boolean) => [
    await addMissingEntries(world.store, dryRun),
    await dropStaleEntries(world.store, dryRun),
  ];
  expect([await repair(true), await repair(false), await repair(true)]).toEqual([
    [2, 3],
    [2, 3],
    [0, 0],
  ]);
  expect(await idsOf(app, { name: "mail" })).toEqual(await idsOf(app, {}));
  expect(await app.queues.get("default")).toMatchObject({ scheduled: 0 });
  await app.tasks.remove("moved");
  await world.clock.advance("15m");
  expect(await keysOf(world, "by/")).toEqual([]);
});

test.each([3, 4])("index: its entries do not make a part too large (layout %i)", async (layout) => {
  await using world = createWorld();
  if (layout === 3) await useThirdLayout(world.store);
  const app = await world.app();
  const [old, next] = ["by/failed/q/n/1/a", "by/scheduled/q/n/0/a"];
  const empty = new Uint8Array();
  if (layout === 4) await world.store.commit([{ guards: [], writes: [put(old, empty)] }]);
  const own = Array.from({ length: PART_OPS_MAX }, (_, n) => put(`log/a#${n}`, empty));
  await app.checkedStore.commit([{ guards: [], writes: [...own, del(old), put(next, empty)] }]);
  expect(await keysOf(world, "log/")).toHaveLength(PART_OPS_MAX);
  expect(await keysOf(world, "by/")).toEqual(layout === 4 ? [next] : []);
});
