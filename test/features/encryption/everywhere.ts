/** Puts a marker into every place where a task has user data. */
import { expect, vi } from "vitest";
import { chain, group } from "../../../src/canvas/index.ts";
import { type App, again, defineSignal, defineTask } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { HANG_MS } from "../../support/hang.ts";

const WAIT = { timeout: HANG_MS } as const;
const planted = new Set<string>();

function secret(location: string): string {
  planted.add(`s3cr3t_${location}`);
  return `s3cr3t_${location}`;
}

/** The markers in some bytes. */
export function secretsIn(bytes: Uint8Array): string[] {
  return [
    ...new Set(
      Buffer.from(bytes)
        .toString("latin1")
        .match(/s3cr3t_[a-z]+/g),
    ),
  ].sort();
}

function errorAt(location: string): Error {
  const error = new Error(secret(`${location}message`), {
    cause: new Error(secret(`${location}cause`)),
  });
  return Object.assign(error, { code: "E_PLAIN", stack: secret(`${location}stack`) });
}

const note = defineSignal<string, string>("note");
const echo = defineTask({ name: "echo", run: (input: unknown) => input });
const large = defineTask({
  name: "large",
  run: (_: number) => secret("item").padEnd(150_000, "."),
});
const broken = defineTask({
  name: "broken",
  retry: { attempts: 2, delay: 1 },
  run: (_: unknown) => Promise.reject(errorAt("task")),
});
const loop = defineTask({
  name: "loop",
  run: (input: string) => (input === secret("round") ? input : again(secret("round"))),
});
const remote = rpcTask<string>({ name: "remote", agent: "node", method: "work" });

const flow = defineTask({
  name: "flow",
  async run(_: string, ctx) {
    ctx.log(secret("log"));
    await ctx.stream("text").write(secret("streamed"));
    ctx.progress(1, { text: secret("progress") });
    const flaky = ({ attempt }: { attempt: number }) => {
      if (attempt > 1) return secret("step");
      throw new Error(secret("try"));
    };
    await ctx.step("flaky", flaky, { retry: { attempts: 2, delay: 400 } });
    const withField = Object.assign(errorAt("step"), { field: secret("field") });
    await ctx.step("failing", () => Promise.reject(withField)).catch(() => {});
    await ctx.race({
      one: () => ctx.step("quick", () => secret("race")),
      other: () => ctx.sleep("slow", "1h"),
    });
    await ctx.run(loop, secret("child"));
    await ctx.map(echo, Array(5).fill(secret("map")), { open: 1 });
    await ctx.map(large, [1, 2, 3], { chunk: 3 });
    await ctx.map(broken, [1, 2]).catch(() => {});
    await ctx.waitFor(note);
    ctx.answer(note, secret("answer"));
    await ctx.waitFor(note, { as: "second" });
    ctx.answer(note, errorAt("answer"));
    const { token, result } = await ctx.callback("approve");
    await ctx.step("complete", () => ctx.app.callbacks.complete(token, secret("callback"), WAIT));
    expect(await result()).toBe(secret("callback"));
    return secret("result");
  },
});

const saga = defineTask({
  name: "saga",
  async run(_: undefined, ctx) {
    await ctx.step("book", () => 1, { undo: () => Promise.reject(errorAt("undo")) });
    throw errorAt("saga");
  },
});
const entity = defineTask({ name: "entity", run: (_: string, ctx) => ctx.waitFor(note) });

export const TASKS = [echo, large, broken, loop, remote, flow, saga, entity];

/** The method of the agent `node`. It returns only after its task has ended. */
export function methodFor(app: App) {
  return async (_: unknown, { task }: { task: string }) => {
    await app.tasks.cancel(task, { grace: 0 });
    await app.tasks.handle(task).settle(WAIT);
    return secret("late");
  };
}

/** Runs all tasks, checks that their callers get plain values, and returns the markers. */
export async function plantSecrets(app: App, tx?: () => Promise<unknown>): Promise<string[]> {
  const handle = await flow.delay(secret("input"), { tags: ["tenant:acme"] });
  expect(await handle.ask(note, secret("signal"), WAIT)).toBe(secret("answer"));
  await expect(handle.ask(note, "", WAIT)).rejects.toThrow(secret("answermessage"));
  expect(await handle.result(WAIT)).toBe(secret("result"));
  expect((await handle.log()).lines.map(({ text }) => text)).toEqual([secret("log")]);
  const events = handle.stream("text")[Symbol.asyncIterator]();
  expect((await events.next()).value).toMatchObject({ value: secret("streamed") });
  expect((await events.next()).done).toBe(true);
  expect((await handle.state()).progress?.detail).toEqual({ text: secret("progress") });

  const failed = await broken.delay(secret("large").padEnd(10_000, "."));
  await expect(failed.result(WAIT)).rejects.toThrow(secret("taskmessage"));
  await (await failed.retry({ input: secret("retry") })).settle(WAIT);
  await app.tasks.resolve(failed.id, { result: secret("resolved") });
  expect((await (await saga.delay(undefined)).settle(WAIT)).state).toBe("failed");

  await (await echo.delay(secret("delayed"), { in: "1h" })).edit(secret("edit"));
  await echo.delayMany([secret("bulk")]);
  const canvas = await chain(group({ a: echo, b: echo }), echo).delay(secret("canvas"));
  expect(await canvas.result(WAIT)).toEqual({ a: secret("canvas"), b: secret("canvas") });
  const started = await entity.signalOrStart(secret("start"), note, secret("first"), { id: "one" });
  expect(await started.result(WAIT)).toBe(secret("first"));
  await app.schedules.create("often", { task: echo, input: secret("schedule"), every: "1s" });
  const run = await vi.waitUntil(async () => (await app.schedules.get("often"))?.runs[0], HANG_MS);
  expect(await app.tasks.handle(run.id).result(WAIT)).toBe(secret("schedule"));

  const call = await remote.delay(secret("call"));
  await expect.poll(async () => (await call.state()).lateResult?.result).toBe(secret("late"));
  if (tx) {
    const deposited = await echo.delay(secret("input"), { tx: (await tx()) as never });
    expect((await deposited.state()).input).toBe(secret("input"));
  }
  return [...planted].sort();
}
