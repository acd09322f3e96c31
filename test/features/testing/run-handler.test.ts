import { expect, test } from "vitest";
import { defineSignal, defineTask, snooze } from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/index.ts";

const approved = defineSignal<{ by: string }>("approved");
const charge = defineTask({ name: "charge", run: (_: { cents: number }) => ({ receipt: "real" }) });
const pack = defineTask({ name: "pack", run: (item: string) => item });
const order = defineTask({
  name: "order",
  async run({ items }: { items: string[] }, ctx) {
    const price = await ctx.step("price", () => items.length * 100);
    const { receipt } = await ctx.run(charge, { cents: price });
    await ctx.sleep("cool down", "1h");
    const yes = await ctx.waitFor(approved, { timeout: "3d" });
    const packed = await ctx.map(pack, items);
    return { receipt, by: yes?.by, packed: await packed.toArray(), at: new Date(0), price };
  },
});
const given = { charge: { receipt: "r1" }, approved: { by: "eve" }, pack: ["a!", "b!"] };

test("a handler runs alone with given results of its steps", async () => {
  expect(await runHandler(order, { items: ["a", "b"] }, { steps: given })).toEqual({
    ...{ receipt: "r1", by: "eve", packed: ["a!", "b!"], price: 200 },
    at: "1970-01-01T00:00:00.000Z",
  });
});

test("a function stands for a step: it sees the input, and may throw", async () => {
  const inputs: unknown[] = [];
  const seen = { ...given, price: 7, approved: undefined, pack: (item: string) => `${item}?` };
  const steps = { ...seen, charge: (input: unknown) => inputs.push(input) && { receipt: "r2" } };
  expect(await runHandler(order, { items: ["a"] }, { steps })).toMatchObject({
    ...{ receipt: "r2", packed: ["a?"], price: 7 },
  });
  expect(inputs).toEqual([{ cents: 7 }]);
  const declined = () => {
    throw new Error("declined");
  };
  const failing = runHandler(order, { items: [] }, { steps: { charge: declined } });
  await expect(failing).rejects.toMatchObject({ code: "STEP_FAILED", step: "charge" });
});

test("a step without a result is named, with the remedy", async () => {
  const running = runHandler(order, { items: [] }, { steps: { chrage: {} } });
  await expect(running).rejects.toThrow('{ steps: { "charge": … } }; given: chrage.');
  const waiting = runHandler(order, { items: [] }, { steps: { charge: {} } });
  await expect(waiting).rejects.toThrow("the step approved, a signal");
  const twice = defineTask({
    name: "twice",
    run: async (_: unknown, ctx) => [
      await ctx.run(pack, "a", { formerly: ["old"] }),
      await ctx.run(pack, "b"),
    ],
  });
  const steps = { pack: (item: string) => item };
  await expect(runHandler(twice, 1, { steps })).rejects.toMatchObject({ code: "STEP_MISUSED" });
});

test("the handler gets a context, of which a test may give parts", async () => {
  const retried = defineTask({
    name: "retried",
    run: (_: unknown, { attempt, name }) => (attempt < 3 ? snooze("5m") : name),
  });
  expect(await runHandler(retried, undefined)).toEqual(snooze("5m"));
  expect(await runHandler(retried, undefined, { attempt: 3 })).toBe("retried");
  await expect(runHandler(retried, undefined, { attempts: 3 } as never)).rejects.toThrow(
    "attempts",
  );
});
