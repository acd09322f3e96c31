/** Directives and put-off calls with real runners and agents. */
import { expect, test } from "vitest";
import { createApp, defineTask, snooze } from "../../../src/index.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { noteMistakes } from "../../support/mistakes.ts";
import { inProcess, isolated } from "./directive-tasks.ts";

const WAIT = { timeout: HANG_MS } as const;

test.each([isolated, inProcess])("runners: $name reports and honours directives", async (task) => {
  using mistakes = noteMistakes();
  await using app = await createApp({ store: "memory:", tasks: [task], logger: false });
  await app.createWorker().start();
  const thrown = await task.delay(true);
  await expect.poll(async () => JSON.stringify(await thrown.state()), WAIT).toContain('"thrown"');
  expect((await thrown.state()).error).toBeUndefined();
  expect(mistakes.seen).toEqual([]);
  await (await task.delay(false)).result(WAIT);
  expect(mistakes.seen).toMatchObject([{ at: expect.stringContaining("directive-tasks") }]);
});

test("agents: directives in methods and beforeCall, and a later accepted call", async () => {
  using mistakes = noteMistakes();
  const target = { agent: "on", method: "work" };
  const work = rpcTask<string>({ name: "work", ...target });
  const beforeCall = () => Promise.reject(snooze("1h"));
  const held = rpcTask<string>({ name: "held", ...target, beforeCall });
  const both = defineTask({
    name: "both",
    async run(order: string[], ctx) {
      for (const name of order) await (name === "held" ? held : work).run("fine", ctx);
    },
  });
  const tasks = [work, both];
  await using app = await createApp({ store: "memory:", tasks, logger: false });
  await app.createWorker().start();
  const method = (how: unknown) => {
    if (how === "throw") throw snooze("1s");
    if (how === "drop") snooze("1s");
    if (how === "return") return snooze("1s");
    return how;
  };
  const options = { name: "on", drain: 0, leaseTtl: "1m", methods: { work: method } } as const;
  await using _agent = await serveAgent({ ...options, store: app.store });
  await expect((await work.delay("throw")).result(WAIT)).rejects.toThrow("retryAfterMs");
  await expect((await both.delay(["work", "held"])).result(WAIT)).rejects.toThrow("ifAbsent");
  expect(mistakes.seen).toEqual([]);
  for (const how of ["drop", "return"]) await (await work.delay(how)).result(WAIT);
  await (await both.delay(["held", "work"])).result(WAIT);
  const kinds = mistakes.seen.map(({ kind }) => kind);
  expect(kinds).toEqual(["directive-lost", "directive-lost", "call-put-off"]);
});

test("agents: a call that a full agent puts off does not count as done", async () => {
  const [started, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const work = rpcTask({ name: "work", agent: "on", method: "work" });
  const wrapper = defineTask({
    name: "wrapper",
    run: async (_: number, ctx) => void (await work.run(undefined, ctx)),
  });
  const tasks = [work, wrapper];
  await using app = await createApp({ store: "memory:", tasks, logger: false });
  await app.createWorker({ concurrency: 2 }).start();
  const methods = { work: () => Promise.all([started.resolve(), released.promise]) };
  const options = { name: "on", drain: 0, leaseTtl: "1m", callsMax: 1, methods } as const;
  await using _agent = await serveAgent({ ...options, store: app.store });
  const first = await work.delay();
  await started.promise;
  const refused = (await wrapper.delay(1)).result(WAIT).finally(released.resolve);
  await expect(refused).rejects.toThrow("was put off (room at agent on)");
  await first.result(WAIT);
});
