/** Values within their bounds, on a store with the limits of etcd. */
import { expect, test } from "vitest";
import { again, createApp, defineTask } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";

const text = (letter: string, length = 700_000) => letter.repeat(length);
const fail = (): Promise<string> => Promise.reject(new Error("No."));
const likeEtcd = () => ({
  store: createMemoryStorage({ limits: {} }).open(),
  logger: false as const,
});
const refusal = (message: RegExp) => ({
  code: "PAYLOAD_TOO_LARGE",
  message: expect.stringMatching(message),
});

test("large: a replace that fits no commit names both inputs, and changes nothing", async () => {
  const post = defineTask({
    name: "post",
    async run(_: string, ctx) {
      await ctx.step("reserve", () => 1, { undo() {} });
      await ctx.sleep("wait", "1h");
    },
  });
  await using app = await createApp({ ...likeEtcd(), tasks: [post], payloadBytesMax: "1MiB" });
  await app.createWorker({ awake: 0 }).start();
  const unique = { key: "post", replace: true } as const;
  const { revision: after } = await post.delay(text("a"), { id: "old", unique });
  // The cancel of a workflow with an undo writes its input again.
  for await (const { task } of app.tasks.watch({ after })) if (task?.state === "scheduled") break;
  const refused = refusal(/allows 1310720.*input of task new \(7\d{5} bytes\).*input of task old/);
  await expect(post.delay(text("b"), { id: "new", unique })).rejects.toMatchObject(refused);
  await expect(post.delayMany([text("b")], { unique })).rejects.toMatchObject({
    cause: { code: "PAYLOAD_TOO_LARGE" },
    missing: [{ applied: "no" }],
  });
  expect((await app.tasks.list()).items.map(({ id, state }) => [id, state])).toEqual([
    ["old", "scheduled"],
  ]);
});

test("large: a resolve that fits no commit names the input and the result", async () => {
  const flow = defineTask({ name: "flow", run: (_: string, ctx) => ctx.step("ask", fail) });
  await using app = await createApp({ ...likeEtcd(), tasks: [flow], payloadBytesMax: "1MiB" });
  await app.createWorker().start();
  await (await flow.delay(text("a"), { id: "one" })).settle();
  await expect(app.tasks.resolve("one", { step: "ask", result: text("b") })).rejects.toMatchObject(
    refusal(/the input of task one .* and the result of step ask of task one/),
  );
});

test.each(["function", "child"])("large: a resolve honours largeResult of a %s", async (kind) => {
  const child = defineTask({ name: "child", run: fail });
  const flow = defineTask({
    name: "flow",
    async run(largeResult: boolean, ctx) {
      const answer = await (kind === "function"
        ? ctx.step("ask", fail, { largeResult })
        : ctx.run(child, undefined, { as: "ask", largeResult }));
      return answer.length;
    },
  });
  await using app = await createApp({ ...likeEtcd(), tasks: [flow, child] });
  await app.createWorker().start();
  const resolve = (id: string, length: number) =>
    app.tasks.resolve(id, { step: "ask", result: text("b", length) });
  await (await flow.delay(true, { id: "large" })).settle();
  await (await flow.delay(false, { id: "usual" })).settle();
  await expect(resolve("usual", 300_000)).rejects.toMatchObject(refusal(/at most 262144/));
  await expect(resolve("large", 1_100_000)).rejects.toMatchObject(refusal(/at most 1048576/));
  await resolve("large", 700_000);
  expect(await app.tasks.handle("large").result()).toBe(700_000);
});

test("large: again honours largeResult of a child", async () => {
  const loop = defineTask({
    name: "loop",
    run: (input: string) => (input === "first" ? again(text("b")) : input.length),
  });
  const flow = defineTask({
    name: "flow",
    run: (largeResult: boolean, ctx) => ctx.run(loop, "first", { largeResult }),
  });
  await using app = await createApp({ ...likeEtcd(), tasks: [flow, loop] });
  await app.createWorker().start();
  expect(await (await flow.delay(true)).result()).toBe(700_000);
  await expect((await flow.delay(false)).result()).rejects.toThrow("at most 262144");
});
