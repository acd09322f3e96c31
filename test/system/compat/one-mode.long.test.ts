/**
 * Workflows that 0.10.0 has let pass a change or a mistake go on, and those that we have paused
 * survive a rollback.
 */
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

type Step = (name: string) => Promise<unknown>;
type Code = (ctx: current.TaskContext, step: Step) => Promise<unknown>;

let lenient: typeof current;
let previous: typeof current;

beforeAll(async () => {
  lenient = await loadRelease("0.10.0");
  previous = await loadRelease(PREVIOUS_RELEASE);
}, 4 * HANG_MS);

/** One order, which each deploy runs for a while with its own release and code. */
async function openShop() {
  const world = createWorld();
  const { clock, random, storage, drive } = world;
  await useThirdLayout(world.store);
  const reader = await world.app([], { beat: false });
  const done: string[] = [];
  const deploy = async (etask: typeof current, code: Code, time: current.Duration) => {
    const order = etask.defineTask({
      name: "order",
      run: (_: undefined, ctx) => code(ctx, (name) => ctx.step(name, () => void done.push(name))),
    });
    const options = { clock, random, tasks: [order], logger: false } as const;
    const app = await drive(etask.createApp({ store: storage.open(), ...options }));
    await drive(app.createWorker({ awake: 0 }).start());
    await drive(app.tasks.enqueue("order", undefined, { id: "o" }));
    await clock.advance(time);
    await drive(app.close());
    return drive(reader.tasks.get("o"));
  };
  return { done, deploy, [Symbol.asyncDispose]: world[Symbol.asyncDispose] };
}

/** Does `first`, and then one more step after each of three hours. */
function orderOf(first: Code): Code {
  return async (ctx, step) => {
    await first(ctx, step);
    for (const name of ["pack", "ship", "survey"]) {
      await ctx.sleep(`before ${name}`, "1h");
      await step(name);
    }
  };
}

const charges: Code = (_, step) => step("charge");
const pays: Code = (_, step) => step("pay");
const REST = ["pack", "ship", "survey"];

test.each<[string, Code, string[]]>([
  ["a renamed step", pays, ["charge", "pay"]],
  ["an added step", (_, step) => step("audit").then(() => step("charge")), ["charge", "audit"]],
  [
    "an added sleep",
    (ctx, step) => ctx.sleep("cool off", "1m").then(() => step("charge")),
    ["charge"],
  ],
])("one mode: a workflow that has passed %s goes on", async (_, changed, work) => {
  await using shop = await openShop();
  await shop.deploy(lenient, orderOf(charges), "30m");
  await shop.deploy(lenient, orderOf(changed), "1h");
  expect(shop.done).toEqual([...work, "pack"]);
  expect(await shop.deploy(current, orderOf(changed), "2h")).toMatchObject({ state: "succeeded" });
  expect(shop.done).toEqual([...work, ...REST]);
});

test("one mode: a workflow that has passed a renamed step, and only slept since, goes on", async () => {
  const waiting =
    (name: string): Code =>
    async (ctx, step) => {
      await step(name);
      await ctx.sleep("first", "1h");
      await ctx.sleep("second", "1h");
      await step("ship");
    };
  await using shop = await openShop();
  await shop.deploy(lenient, waiting("charge"), "30m");
  await shop.deploy(lenient, waiting("pay"), "1h");
  expect(await shop.deploy(current, waiting("pay"), "1h")).toMatchObject({ state: "succeeded" });
  expect(shop.done).toEqual(["charge", "pay", "ship"]);
});

const unstorable = () => ({ fees: new Map([["card", 3]]) });

test.each<[string, Code]>([
  ["an invalid option", (ctx) => ctx.step("charge", () => {}, { retries: 3 } as never)],
  ["an unstorable result", (ctx) => ctx.step("charge", unstorable)],
  ["an unstorable result with an undo", (ctx) => ctx.step("charge", unstorable, { undo() {} })],
])("one mode: a workflow that has caught %s goes on", async (_, mistake) => {
  const code = orderOf(async (ctx, step) => {
    try {
      await mistake(ctx, step);
    } catch {
      await step("decline");
    }
  });
  await using shop = await openShop();
  await shop.deploy(lenient, code, "30m");
  expect(shop.done).toEqual(["decline"]);
  expect(await shop.deploy(current, code, "3h")).toMatchObject({ state: "succeeded" });
  expect(shop.done).toEqual(["decline", ...REST]);
});

test("one mode: a paused workflow stays paused after a rollback", async () => {
  const paused = { state: "scheduled", paused: true, error: { code: "REPLAY_DIVERGED" } };
  await using shop = await openShop();
  await shop.deploy(current, orderOf(charges), "30m");
  expect(await shop.deploy(current, orderOf(pays), "1h")).toMatchObject(paused);
  expect(await shop.deploy(previous, orderOf(pays), "3h")).toMatchObject(paused);
  expect(shop.done).toEqual(["charge"]);
  const end = await shop.deploy(previous, orderOf(charges), "3h");
  expect([end?.state, shop.done]).toEqual(["succeeded", ["charge", ...REST]]);
});

test("one mode: after a rollback, mended code resumes a workflow that a mistake has paused", async () => {
  const forgetful: Code = async (_, step) => {
    await step("charge");
    ["ship"].forEach(async (name) => void (await step(name)));
  };
  const mended: Code = (_, step) => step("charge").then(() => step("ship"));
  const paused = { state: "scheduled", paused: true, error: { code: "STEP_MISUSED" } };
  await using shop = await openShop();
  expect(await shop.deploy(current, forgetful, "1h")).toMatchObject(paused);
  const end = await shop.deploy(previous, mended, "1h");
  expect([end?.state, shop.done]).toEqual(["succeeded", ["charge", "ship"]]);
});
