/** The source of a copy, in virtual time. */
import { expect, test } from "vitest";
import {
  measureSource,
  NOTICE_MS,
  readSourceMeta,
  replaceMeta,
  requireStopped,
  sourcePages,
} from "../../../src/app/copy/source.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { withMarker } from "../../../src/task/records/moved-marker.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";

const TO = "postgres://db:5432/shop?schema=etask";
const MOVED = { code: "SCHEMA_VERSION", message: expect.stringContaining(`has moved to ${TO}`) };

class Folder extends PassingStore {
  override get url(): string {
    return "embedded:folder";
  }
}

async function mark({ store, drive }: World): Promise<void> {
  const { revision, unmarked } = await drive(readSourceMeta(store));
  await drive(replaceMeta(store, revision, withMarker(unmarked, TO, "c1")));
}

test("copy: after the mark and the wait, running and new producers say where the store is", async () => {
  await using world = createWorld();
  using events = noteEvents("etask:store:moved");
  const task = defineTask({ name: "mail", run: () => {} });
  const app = await world.app([task], { decorate: (store) => new Folder(store) });
  const { id } = await world.drive(task.delay());
  await mark(world);
  await world.clock.advance(NOTICE_MS);
  const { revision } = world.storage;
  const signal = app.tasks.signal(id, defineSignal<number>("go"), 1);
  await expect(world.drive(signal)).rejects.toMatchObject(MOVED);
  await expect(world.drive(app.tasks.cancel(id))).rejects.toMatchObject(MOVED);
  await expect(world.drive(task.delay())).rejects.toMatchObject(MOVED);
  await expect(world.app()).rejects.toMatchObject(MOVED);
  expect(world.storage.revision).toBe(revision);
  expect(events.seen).toEqual([{ to: TO }]);
});

test("copy: the mark keeps all of meta, and only its latest writer can replace it", async () => {
  await using world = createWorld();
  await world.app();
  const before = await readSourceMeta(world.store);
  await mark(world);
  const { marker: found, unmarked, revision } = await readSourceMeta(world.store);
  expect(found).toMatchObject({ movedTo: TO, copyId: "c1" });
  expect(String(unmarked)).toBe(String(Buffer.from(before.unmarked)));
  const late = world.drive(replaceMeta(world.store, before.revision, unmarked));
  await expect(late).rejects.toMatchObject({ code: "STORE_REFUSED" });
  await world.drive(replaceMeta(world.store, revision, unmarked));
  await expect(world.app()).resolves.toBeDefined();
});

test("copy: refuses while a worker, a Beat or an agent lives", async () => {
  await using world = createWorld();
  const app = await world.app([defineTask({ name: "mail", run: () => {} })]);
  const check = () => world.drive(requireStopped(world.store, world.clock));
  await world.drive(app.createWorker().start());
  await world.until(() => world.storage.get("beat/leader") !== undefined);
  await expect(check()).rejects.toThrow(/in use by a worker \(process \d+ on .*\), a Beat/);
  await world.drive(app.close());
  const { id } = await world.drive(world.store.grant(5_000));
  const agent = put("agent/n1", Buffer.from('{"v":1,"host":"n1","pid":7}'), id);
  await world.drive(world.store.commit([{ guards: [], writes: [agent] }]));
  await expect(check()).rejects.toThrow("in use by an agent (process 7 on n1)");
  await world.clock.advance("5s");
  await expect(check()).resolves.toBeUndefined();
});

test("copy: pages cover all keys, without the mark and without leased entries", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "mail", run: (_: number) => {} });
  const app = await world.app([task]);
  await world.drive(Promise.all(Array.from({ length: 600 }, (_, n) => task.delay(n))));
  const { id } = await world.drive(app.store.grant(60_000));
  await world.drive(app.store.commit([{ guards: [], writes: [put("erased", Buffer.of(), id)] }]));
  await mark(world);
  const meta = await readSourceMeta(world.store);
  const pages = [];
  for await (const page of sourcePages(world.store, meta)) pages.push(page);
  const [first, second] = pages.map(({ range }) => range);
  expect([first?.start, first?.end, second?.end]).toEqual(["", second?.start, "\x7f"]);
  const entries = new Map(pages.flatMap((page) => page.entries).map((it) => [it.key, it.value]));
  expect(entries.has("erased")).toBe(false);
  expect(entries.get("meta")).toBe(meta.unmarked);
  const size = await measureSource(world.store, meta);
  expect(size).toMatchObject({ tasks: 600, records: entries.size });
});
