import { expect, test } from "vitest";
import { findStrandedTasks } from "../../../src/beat/stranded-tasks.ts";
import { del, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { callKey } from "../../../src/task/keys/call-keys.ts";
import { expireKey } from "../../../src/task/keys/keyspace.ts";
import { signalCheckKey } from "../../../src/task/keys/signal-keys.ts";
import { readRecords } from "../../../src/task/read/task-reader.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Too large for a copy of the spec in an index. */
const LARGE = "x".repeat(5_000);
const DAMAGED = '{"v":1,"id":';
const NEWER = '{"v":99}';
const UNREADABLE = [
  ["spec", NEWER],
  ["state", NEWER],
  ["state", DAMAGED],
];

const write = ({ store }: World, key: string, value: string | Uint8Array) =>
  store.commit([{ guards: [], writes: [put(key, Buffer.from(value))] }]);
const stateOf = async ({ store }: World, id: string) => (await readRecords(store, id)).state?.state;

async function keysUnder({ store }: World, ...prefixes: string[]): Promise<string[]> {
  const pages = await Promise.all(prefixes.map((prefix) => store.range(prefixRange(prefix))));
  return pages.flatMap(({ entries }) => entries.map(({ key }) => key));
}

test("unreadable: a delayed task with a damaged spec fails", async () => {
  await using world = createWorld();
  const app = await world.app();
  await app.tasks.enqueue("report", LARGE, { id: "t", in: "2s" });
  await write(world, "task/t#spec", DAMAGED);
  app.createBeat().start();
  await world.clock.advance(3_000);
  expect(await stateOf(world, "t")).toBe("failed");
  expect(await keysUnder(world, "due/")).toEqual([]);
});

test.each(UNREADABLE)(
  "unreadable: with the %s %s, a task keeps its entries",
  async (part, text) => {
    await using world = createWorld();
    const app = await world.app();
    await app.tasks.enqueue("report", LARGE, { id: "t", in: "2s", expiresIn: "9s", unique: "k" });
    const position = { queue: "default", priority: 5, sequence: "0".repeat(26) };
    const agent = {
      ...{ v: 1, incarnation: "i", address: "", labels: {}, methods: [], protocol: 1 },
      ...{ version: "", host: "", pid: 1, startedAt: 0, ttlMs: 1, free: 1 },
    };
    const call = {
      v: 1,
      incarnation: "i",
      address: "",
      call: "",
      edition: "",
      outcomes: 1,
      fence: 1,
    };
    const records = {
      [`task/t#${part}`]: text,
      "agent/n": JSON.stringify(agent),
      "accepted/n/t": JSON.stringify({ ...call, begun: 1, at: 0, end: { is: "result" } }),
      [callKey("n", position, "t", "")]: '{"v":1}',
      [signalCheckKey("t", world.clock.now(), 2_000)]: "",
      "over/t": '{"v":2,"at":0}',
    };
    for (const [key, value] of Object.entries(records)) await write(world, key, value);
    const prefixes = ["task/t", "due/", "deadline/", "unique/", "call/", "accepted/", "over/t"];
    const before = await keysUnder(world, ...prefixes);
    // The entry of a removed task, which the Beat must still reach.
    await write(world, callKey("n", position, "u", ""), '{"v":1}');
    app.createBeat().start();
    await world.clock.advance(30_000);
    expect(await keysUnder(world, ...prefixes)).toEqual(before);
    const second = app.tasks.enqueue("report", 1, { unique: "k" });
    await expect(second).rejects.toMatchObject({ code: "RECORD_MALFORMED" });
  },
);

test.each(UNREADABLE)("unreadable: with the %s %s, a rescue waits", async (part, text) => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("held");
  const worker = (await world.app([task])).createWorker();
  await worker.start();
  await task.delay(undefined, { id: "t" });
  await world.until(() => calls.length === 1);
  const key = `task/t#${part}`;
  const original = world.storage.get(key)?.value as Uint8Array;
  await write(world, key, text);
  await dropSessions(world, worker.id);
  await world.clock.advance(40_000);
  expect(await keysUnder(world, "hand/")).toHaveLength(1);
  await write(world, key, original);
  await world.until(() => calls.length === 2);
  for (const { end } of calls) end.resolve(undefined);
});

test("unreadable: the Beat sweeps no record of a newer etask", async () => {
  await using world = createWorld();
  const app = await world.app();
  const keys = [expireKey(world.clock.now(), "t"), "task/t#spec", "lost/w", "away/n"];
  for (const key of keys) await write(world, key, NEWER);
  app.createBeat().start();
  await world.clock.advance(180_000);
  expect(await keysUnder(world, ...keys)).toEqual(keys);
});

test("stranded: only tasks without an index entry are found and repaired", async () => {
  await using world = createWorld();
  const app = await world.app();
  const enqueue = (id: string, delay: object = { in: "1s" }) =>
    app.tasks.enqueue("report", LARGE, { id, ...delay });
  for (const id of ["damaged", "readable"]) await enqueue(id);
  await world.store.commit([{ guards: [], writes: (await keysUnder(world, "due/")).map(del) }]);
  await Promise.all([enqueue("due"), enqueue("later", { in: "1h" }), enqueue("ready", {})]);
  for (const id of ["damaged", "later", "ready"]) await write(world, `task/${id}#spec`, DAMAGED);
  await world.clock.advance(2_000);
  const find = (keysMax?: number) => findStrandedTasks(world.store, world.clock.now(), keysMax);
  expect(await find(1)).toMatchObject({ tasks: [{ id: "readable" }], complete: false });
  const { tasks } = await find();
  expect(tasks.map(({ id }) => id)).toEqual(["readable", "damaged"]);
  await world.store.commit(tasks.map(({ repair }) => repair));
  expect(await find()).toEqual({ tasks: [], orphans: [], complete: true });
  app.createBeat().start();
  await world.clock.advance(1_000);
  expect(await stateOf(world, "readable")).toBe("pending");
  expect(await stateOf(world, "damaged")).toBe("failed");
});
