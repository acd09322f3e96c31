import { describe, expect, test } from "vitest";
import type { Codec } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineTask } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";

type Encode = NonNullable<Codec["encode"]>;

const defineEcho = () => defineTask({ name: "echo", run: (input: string) => input });

/** An app that owns its store, and therefore closes it. */
function open(world: World, options: AppOptions) {
  const { clock } = world;
  return world.drive(createApp({ store: "memory:", clock, logger: false, ...options }));
}

function withSlowCodec({ clock }: World, ms: number): AppOptions {
  const fast = withKeys(KEY_A).codec as Codec & { encode: Encode };
  const encode: Encode = (...given) => clock.sleep(ms).then(() => fast.encode(...given));
  return { codec: { ...fast, encode } };
}

describe.each([
  ["no codec", () => ({})],
  ["a codec", () => withKeys(KEY_A)],
  ["a slow codec", (world: World) => withSlowCodec(world, 50)],
])("close, with %s", (_, optionsFor) => {
  test("enqueues that have begun complete, however many commits they need", async () => {
    await using world = createWorld();
    const echo = defineEcho();
    const app = await open(world, { tasks: [echo], ...optionsFor(world) });
    const calls = [
      echo.delay("plain"),
      echo.delay("first", { unique: "key" }),
      echo.delay("joins", { unique: "key" }),
      echo.delayMany(Array(2_100).fill("two batches")),
      app.tasks.enqueue("echo", "by name"),
    ];
    const settled = await world.drive(Promise.allSettled([...calls, app.close()]));
    expect(settled.filter(({ status }) => status === "rejected")).toEqual([]);
  });

  test("a wait for the result of such a task ends", async () => {
    await using world = createWorld();
    const echo = defineEcho();
    const app = await open(world, { tasks: [echo], ...optionsFor(world) });
    const result = echo.delay("x").then((task) => task.result().catch(({ code }) => code));
    await world.drive(app.close());
    expect(await world.drive(result)).toBe("STORE_CLOSED");
  });
});

test("close: an enqueue is refused after 10 s", async () => {
  await using world = createWorld();
  const echo = defineEcho();
  const enqueue = (_: unknown, next: () => Promise<never>) => world.clock.sleep(60_000).then(next);
  const app = await open(world, { tasks: [echo], middleware: [{ enqueue } as never] });
  const refusal = echo.delay("x").catch((error) => error);
  const start = world.clock.now();
  await world.drive(app.close());
  expect(world.clock.now() - start).toBe(10_000);
  expect(await world.drive(refusal)).toMatchObject({ code: "STORE_CLOSED", applied: "no" });
});

test("close: callers that keep enqueuing do not delay it", async () => {
  await using world = createWorld();
  const echo = defineEcho();
  const app = await open(world, { tasks: [echo], ...withSlowCodec(world, 50) });
  async function* endless() {
    for (;;) yield await world.clock.sleep(10).then(() => "x");
  }
  const loop = async () => {
    for (;;) await app.tasks.enqueue("echo", "x");
  };
  const callers = [loop(), world.clock.sleep(25).then(loop), echo.delayMany(endless())];
  const codes = Promise.all(callers.map((caller) => caller.catch(({ code }) => code)));
  await world.clock.advance(30);
  const start = world.clock.now();
  await world.drive(app.close());
  expect(world.clock.now() - start).toBeLessThanOrEqual(50);
  expect(await world.drive(codes)).toEqual(["STORE_CLOSED", "STORE_CLOSED", "ENQUEUE_CUT"]);
});

test("close: a workflow that the drain has cut off keeps neither its permit nor its worker", async () => {
  await using world = createWorld();
  let tries = 0;
  const report = defineTask({
    name: "report",
    limit: { running: 1 },
    run: (_: undefined, ctx) =>
      ctx.step("render", async () => {
        tries += 1;
        // It ignores its signal, and ends after its task was given back.
        await world.clock.sleep(2_000);
        return tries;
      }),
  });
  const first = await world.app([report]);
  await world.drive(first.createWorker({ drain: 0 }).start());
  const { id } = await world.drive(report.delay(undefined));
  await world.until(() => tries === 1);
  await world.drive(first.close());
  await world.clock.advance("5s");

  const second = await world.app([report]);
  expect((await world.drive(second.workers.list())).items).toEqual([]);
  await world.drive(second.createWorker().start());
  expect(await world.drive(second.tasks.handle(id).result())).toBe(2);
});
