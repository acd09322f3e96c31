// Races of the index of tasks. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import { withMarks } from "../../../src/base/values/marks.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { type App, defineTask, type ListOptions } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { META_KEY } from "../../../src/task/keys/keyspace.ts";
import { dropStaleEntries } from "../../../src/task/processes/index-repair.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { hasWholeIndex } from "../../../src/task/records/meta.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const defineNamed = (name: string) => defineTask({ name, retention: "10m", run(_: string) {} });

async function listed(app: App, options: ListOptions): Promise<string[]> {
  return (await app.tasks.list(options)).items.map(({ id }) => id);
}

test("counted tasks go after their retention, although their ends were sent twice", async () => {
  await using world = createWorld();
  // The BullMQ layer gives this mark to its jobs.
  const job = withMarks(defineNamed("job"), { ownWorker: 1 });
  const { app, store } = await troubledApp(world, [job]);
  await job.delayMany(["a", "b"], (id) => ({ id }));
  await app.createWorker({ concurrency: 2 }).start();
  await world.clock.advance("1m");
  const ends = store.commits.filter((parts) => parts.some(putting("expire/")));
  expect(ends).not.toHaveLength(0);
  for (const lateCopy of ends) await world.store.commit(lateCopy);
  expect(await listed(app, { state: "succeeded" })).toEqual(["a", "b"]);
  await world.clock.advance("15m");
  expect(await listed(app, { state: "succeeded" })).toEqual([]);
});

test("an upgrade's note of its progress does not hide that workers now encrypt", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const isLastNote = ({ writes }: Part) =>
    writes.some((write) => write.op === "put" && write.key === META_KEY && hasWholeIndex(write));
  const held = await world.hold(isLastNote, () => upgradeLayout(world.store, world));
  const codec = encrypt({ keys: [Buffer.alloc(32)] });
  const encrypting = await world.app([defineNamed("mail")], { codec });
  await world.drive(encrypting.createWorker().start());
  await held.release();
  expect(hasWholeIndex(await world.store.get(META_KEY))).toBe(true);
  const plain = await world.app();
  await expect(world.drive(plain.tasks.enqueue("mail", "secret"))).rejects.toThrow("encrypt");
});

test("an upgrade does not count a task as scheduled that was cancelled meanwhile", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const mail = defineNamed("mail");
  const app = await world.app([mail]);
  await mail.delayMany(["cancelled", "waiting"], (id) => ({ id, in: "1h" }));
  const isItsEntry = ({ writes }: Part) =>
    writes.some(({ key }) => key.startsWith("by/scheduled/") && key.endsWith("/cancelled"));
  const held = await world.hold(isItsEntry, () => upgradeLayout(world.store, world));
  await world.drive(app.tasks.cancel("cancelled"));
  await held.release();
  expect(await app.queues.get("default")).toMatchObject({ scheduled: 1 });
  expect(await listed(app, { state: "cancelled" })).toEqual(["cancelled"]);
});

test("a repair leaves a stale entry that its task has come to need again", async () => {
  class WithoutIndex extends PassingStore {
    override commit(parts: readonly Part[]) {
      const older = parts.map((part) => {
        return { ...part, writes: part.writes.filter(({ key }) => !key.startsWith("by/")) };
      });
      return super.commit(older);
    }
  }
  await using world = createWorld();
  const mail = defineNamed("mail");
  const app = await world.app([mail]);
  const older = await world.app([], { decorate: (store) => new WithoutIndex(store) });
  await mail.delay("", { id: "moved", in: "1h" });
  await older.tasks.edit("moved", { queue: "other" });
  const held = await world.hold(deleting("by/"), () => dropStaleEntries(world.store));
  await app.tasks.edit("moved", { queue: "default" });
  await held.release();
  expect(await listed(app, { queue: "default" })).toEqual(["moved"]);
});

test("a slow removeMany does not write a shared entry again that retention has removed", async () => {
  await using world = createWorld();
  const mail = defineNamed("mail");
  const app = await world.app([mail]);
  // Only a large removal rewrites the entries, and only those that list another task too.
  const ids = Array.from({ length: 150 }, (_, n) => (n % 10 === 0 ? `kept${n}` : `removed${n}`));
  await mail.delayMany(ids, (id) => ({ id }));
  await app.createWorker({ concurrency: 50 }).start();
  await world.clock.advance("1s");
  const remover = await world.app([], { beat: false });
  const held = await world.hold(putting("by/"), () =>
    remover.tasks.removeMany({ prefix: "removed" }),
  );
  await world.clock.advance("15m");
  expect(await held.release()).toMatchObject({ done: 135 });
  expect(await listed(app, {})).toEqual([]);
  // Nothing would ever delete such an entry, and each list of successes would read it.
  const { entries } = await world.store.range(prefixRange("by/"));
  expect(entries.map(({ key }) => key)).toEqual([]);
});
