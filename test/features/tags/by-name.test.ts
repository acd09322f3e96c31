import { describe, expect, test } from "vitest";
import { type App, type DelayOptions, defineSignal, defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineIngest } from "./support.ts";

const MISMATCH = { code: "TAG_MISMATCH" };
const go = defineSignal<number>("go");
const KEYED: Record<string, DelayOptions> = {
  id: { id: "1" },
  unique: { unique: "1" },
  throttle: { throttle: { key: "1", per: "1h" } },
  debounce: { debounce: { key: "1", wait: "1h" } },
};

/** A worker has published `ingest`, which has tags, and `plain`. The app `web` knows neither. */
async function open() {
  const world = createWorld();
  const ingest = defineIngest();
  const app = await world.app([ingest, defineTask({ name: "plain", priority: 7, run() {} })]);
  await app.createWorker({ queues: ["other"] }).start();
  const web = await world.app([]);
  const dispose = () => world[Symbol.asyncDispose]();
  return { world, ingest, app, web, [Symbol.asyncDispose]: dispose };
}

const byName = (web: App, tags: string[], options: DelayOptions, name = "ingest") =>
  web.tasks.enqueue(name, { tenant: tags[0] }, { ...options, tags });

describe.each(Object.entries(KEYED))("tenants: a join by %s", (_, options) => {
  test("is refused between two calls by name, unless one has all tags of the other", async () => {
    await using shop = await open();
    const { id } = await byName(shop.web, ["a", "eu"], options);
    await expect(byName(shop.web, ["b", "eu"], options)).rejects.toMatchObject(MISMATCH);
    expect((await shop.web.tasks.get(id))?.input).toEqual({ tenant: "a" });
    expect((await byName(shop.web, ["a"], options)).id).toBe(id);
    expect((await byName(shop.web, ["a", "eu", "more"], options)).id).toBe(id);
  });

  test("is refused if only one side has the definition", async () => {
    for (const isDefinedFirst of [true, false]) {
      await using shop = await open();
      const defined = (tenant: string) => shop.ingest.delay({ tenant }, options);
      const named = (tenant: string) => byName(shop.web, [tenant], options);
      const [first, second] = isDefinedFirst ? [defined, named] : [named, defined];
      const { id } = await first("a");
      await expect(second("b")).rejects.toMatchObject(MISMATCH);
      expect((await second("a")).id).toBe(id);
    }
  });

  test("ignores the tags of a type that is not known to have any", async () => {
    await using shop = await open();
    for (const name of ["plain", "unknown"]) {
      const own = options.id ? { id: name } : options;
      const call = (tag: string) => shop.web.tasks.enqueue(name, "same", { ...own, tags: [tag] });
      const { id } = await call("a");
      expect((await call("b")).id).toBe(id);
    }
  });
});

test("tenants: a definition that lacks the tags of the workers' counts as none", async () => {
  await using shop = await open();
  const stub = defineTask({ name: "ingest", run(_: number) {} });
  await shop.world.app([stub]);
  const send = (tenant: string) => stub.signalOrStart(1, go, 1, { id: "1", tags: [tenant] });
  await send("a");
  await expect(send("b")).rejects.toMatchObject(MISMATCH);
  expect((await send("a")).created).toBe(false);
  const many = stub.delayMany([1], () => ({ id: "1", tags: ["b"] }));
  await expect(many).rejects.toMatchObject({ cause: MISMATCH });
  const both = stub.delayMany([1, 2], (input) => ({ id: "2", tags: [`tenant-${input}`] }));
  await expect(both).rejects.toMatchObject({ cause: MISMATCH });
});

test("tenants: a schedule without the definition's tags joins no other tenant's task", async () => {
  await using shop = await open();
  const debounce = { key: () => "1", wait: "1h" } as const;
  const stub = defineTask({ name: "ingest", debounce, run(_: string) {} });
  const { schedules, tasks } = await shop.world.app([stub]);
  const { id } = await stub.delay("of a", { tags: ["a"] });
  await schedules.create("b", { task: stub, input: "of b", every: "1s", tags: ["b"] });
  await expect(schedules.trigger("b")).rejects.toMatchObject(MISMATCH);
  await shop.world.clock.advance("5s");
  expect((await tasks.list()).items).toMatchObject([{ id, input: "of a", tags: ["a"] }]);
});
