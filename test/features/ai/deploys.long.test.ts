/** A replay uses what was recorded, whatever a deploy has changed, also in older turns. */
import * as ai from "ai";
import { beforeAll, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { runAgent } from "../../../src/ai/index.ts";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { loadRelease } from "../../system/compat/load-release.ts";
import { CURRENT, callOf, modelOf, type Release, startDeployed } from "./deployed-turn.ts";
import { BOB, DEPLOYS, paying, plain } from "./deploys.ts";

const releases: Record<string, Release> = { current: CURRENT };

beforeAll(async () => {
  for (const version of ["0.5.0", "0.6.0", "0.7.0", "0.8.0", PREVIOUS_RELEASE] as const) {
    const agents = await import(`${await buildRelease(version)}/dist/ai/index.js`);
    releases[version] = { ...(await loadRelease(version)), ...agents };
  }
}, 2 * HANG_MS);

describe.each(["current", PREVIOUS_RELEASE, "0.8.0", "0.7.0", "0.6.0", "0.5.0"])(
  "recorded by %s",
  (version) => {
    const start = (...[code, plan]: Parameters<typeof startDeployed>) =>
      startDeployed(code, plan, releases[version]);
    const some = /default changes|Date|stricter|the tool is removed|dynamic tool/;
    const deploys = Object.entries(DEPLOYS).filter(
      ([it]) => version === "current" || some.test(it),
    );

    test.each(deploys)("a finished call keeps its result: %s", async (_, it) => {
      await using turn = await start(it.before, { state: "finished" });
      await turn.deploy(it.after);
      await turn.approve();
      expect(await turn.task()).toMatchObject({ state: "succeeded" });
      expect(turn.ran).toEqual([it.input ?? BOB]);
      expect(await turn.savedCall()).toMatchObject({ state: "output-available", output: "paid" });
      expect(turn.told()).toContain("paid");
    });

    test.each(deploys)("an approved call runs as shown, or fails: %s", async (_, it) => {
      await using turn = await start(it.before, { state: "approved" });
      await turn.deploy(it.after);
      await turn.approve();
      expect(turn.ran).toEqual(it.refusal ? [] : [it.input ?? BOB]);
      const refusal = expect.stringContaining(it.refusal ?? "");
      if (it.failsTurn) {
        expect(await turn.task()).toMatchObject({ state: "failed", error: { message: refusal } });
        await turn.deploy(it.before);
        await turn.retry();
        expect(turn.ran).toEqual([BOB]);
      }
      expect(await turn.task()).toMatchObject({ state: "succeeded" });
      const isRefused = it.refusal && !it.failsTurn;
      expect(await turn.savedCall()).toMatchObject(
        isRefused ? { errorText: refusal } : { output: "paid" },
      );
      expect(turn.told()).toContain(isRefused ? it.refusal : "paid");
    });

    test.each([
      ["its input", plain(z.object({ to: z.email() })), undefined, "Invalid input for tool pay"],
      ["its JSON", plain(paying(1)), callOf("pay", "{to"), "JSON parsing failed"],
      ["its tool", () => ({}), undefined, "unavailable tool 'pay'"],
      [
        "an inactive tool",
        plain(paying(1), {}, { activeTools: ["gate"] }),
        undefined,
        "unavailable",
      ],
      ["a strange name", plain(paying(1)), callOf("__proto__", {}), "unavailable tool"],
    ])("a call stays invalid because of %s", async (_, before, parts, text) => {
      await using turn = await start(before, { state: "finished", ...(parts && { parts }) });
      const repairToolCall = vi.fn();
      await turn.deploy(plain(paying(100), {}, { repairToolCall }));
      await turn.approve();
      expect([turn.ran, repairToolCall.mock.calls]).toEqual([[], []]);
      expect(await turn.savedCall()).toMatchObject({ errorText: expect.stringContaining(text) });
      expect(turn.told()).toContain(text);
    });

    test.each(["approved", "finished"] as const)(
      "a repaired call is %s as shown",
      async (state) => {
        const repairToolCall = vi.fn(async ({ toolCall, inputSchema, error }) => {
          expect(ai.InvalidToolInputError.isInstance(error)).toBe(true);
          expect(await inputSchema(toolCall)).toMatchObject({ required: ["to"] });
          return { ...toolCall, input: '{"to":"Bob"}' };
        });
        const parts = callOf("pay", { to: 1 });
        await using turn = await start(plain(paying(100), {}, { repairToolCall }), {
          state,
          parts,
        });
        await turn.deploy(plain(paying(900).extend({ to: z.coerce.string() })));
        await turn.approve();
        expect(turn.ran).toEqual([BOB]);
        expect(repairToolCall).toHaveBeenCalledTimes(1);
        expect(await turn.savedCall()).toMatchObject({ input: BOB, output: "paid" });
      },
    );

    test.each([true, false])("a provider's call keeps its result; dynamic: %s", async (dynamic) => {
      const inputSchema = paying(100);
      const search = { type: "provider", id: "mock.search", args: {}, inputSchema } as never;
      const parts = [
        ...callOf("search", { to: "Bob" }, { providerExecuted: true, dynamic }),
        { type: "tool-result", toolCallId: "search", toolName: "search", result: "found", dynamic },
      ];
      const before = () => ({ tools: dynamic ? {} : { search } });
      await using turn = await start(before, { state: "finished", parts });
      await turn.deploy(() => ({}));
      await turn.approve();
      expect(await turn.savedCall()).toMatchObject({ output: "found", providerExecuted: true });
    });
  },
);

test("an older worker that takes over a turn runs the defaults that were approved", async () => {
  const plan = { state: "approved", isStoreShared: true } as const;
  await using turn = await startDeployed(plain(paying(100)), plan);
  await turn.deploy(plain(paying(900)), releases[PREVIOUS_RELEASE]);
  await turn.approve();
  expect(turn.ran).toEqual([BOB]);
  expect(await turn.savedCall()).toMatchObject({ input: BOB, output: "paid" });
});

test("a child task of 0.5.0 keeps its result when its tool is removed", async () => {
  const { before, after } = DEPLOYS["a taskTool is removed"] as (typeof DEPLOYS)[string];
  await using turn = await startDeployed(before, { state: "finished" }, releases["0.5.0"]);
  await turn.deploy(after);
  await turn.approve();
  expect(await turn.savedCall()).toMatchObject({ input: BOB, output: "paid" });
  expect(turn.told()).toContain("paid");
});

test("values that differ in each parse are those that were shown", async () => {
  let count = 0;
  const next = () => ++count;
  const schema = z.object({ to: z.string().transform(() => [next(), new Date(next())]) });
  await using turn = await startDeployed(plain(schema), { state: "approved" });
  await turn.approve();
  expect(turn.ran).toEqual([{ to: [1, new Date(2)] }]);
  expect(await turn.savedCall()).toMatchObject({ input: { to: [1, new Date(2).toJSON()] } });
});

test("a tool that gains an execute does not run an earlier call", async () => {
  const before = plain(paying(100), { execute: undefined });
  const parts = callOf("pay", { to: "Bob" });
  await using turn = await startDeployed(before, { state: "approved", parts });
  await turn.deploy(plain(paying(100)));
  await turn.approve();
  expect(turn.ran).toEqual([]);
});

test("a toModelOutput that throws in a replay pauses the turn until a rollback", async () => {
  const saying = (toModelOutput: (given: { input: { to: Date } }) => unknown) =>
    plain(z.object({ to: z.string().transform(() => new Date(7)) }), { toModelOutput });
  const before = saying(({ input }) => ({ type: "text", value: `at ${input.to.getTime()}` }));
  await using turn = await startDeployed(before, { state: "finished" });
  await turn.deploy(saying(() => z.never().parse(1)));
  await turn.approve();
  expect(await turn.task()).toMatchObject({ state: "scheduled" });
  await turn.deploy(before);
  await turn.retry();
  expect(await turn.savedCall()).toMatchObject({ output: "paid" });
  expect(turn.told()).toContain("at 7");
  expect(turn.ran).toHaveLength(1);
});

test("the calls of earlier turns are neither parsed nor run again", async () => {
  const input = { to: "Ada", amount: 7 };
  const part = { type: "tool-pay", toolCallId: "old", state: "output-available", input, output: 1 };
  const question = { role: "user", parts: [{ type: "text", text: "Pay" }] };
  const messages = [question, { role: "assistant", parts: [part] }, question];
  const history = { prompt: undefined, messages };
  await using turn = await startDeployed(plain(paying(100), {}, history), { state: "finished" });
  await turn.deploy(plain(z.object({ iban: z.string() }), {}, history));
  await turn.approve();
  expect(turn.told()).toContain(JSON.stringify(input));
  expect(turn.ran).toEqual([BOB]);
});

const dated = (ms: number) => z.object({ to: z.string().transform(() => new Date(ms)) });

test.each<[string, z.ZodType, z.ZodType, unknown]>([
  ["a default changes", paying(100), paying(900), BOB],
  ["the schema is stricter", paying(100), z.object({ to: z.email() }), BOB],
  ["the schema is looser", z.object({ to: z.email() }), paying(100), "AI_NoObjectGeneratedError"],
  ["a Date changes", dated(1), dated(2), { to: new Date(1) }],
])("the structured output stays the same: %s", async (_, before, after, expected) => {
  const outputs: unknown[] = [];
  const taskOf = (schema: z.ZodType) =>
    defineTask({
      name: "extract",
      async run(prompt: string, ctx) {
        const model = modelOf([], '{"to":"Bob"}');
        const result = runAgent(ctx, { model, prompt, output: ai.Output.object({ schema }) });
        outputs.push(await result.then(({ output }) => output).catch(({ name }) => name));
        await ctx.sleep("review", "1d");
      },
    });
  const first = taskOf(before);
  await using t = await testApp({ tasks: [first], logger: false });
  const task = await first.delay("Who?");
  await t.skip("1h");
  await t.restart({ tasks: [taskOf(after)] });
  await t.until(task.result());
  expect(outputs.length).toBeGreaterThan(1);
  expect(outputs).toEqual(outputs.map(() => expected));
});
