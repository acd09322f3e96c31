import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { type AppOptions, createApp, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

/** The app is not awaited, because even the call that opens it must warn. */
function setUp(definition: object = {}, options: AppOptions = {}) {
  const said: string[] = [];
  const task = defineTask({ name: "mail", run(_input: unknown) {}, ...definition });
  const warn = (text: string, { event }: { event?: unknown }) => {
    if (event !== "etask:task:unattended") said.push(text);
  };
  const app = createApp({ store: "memory:", tasks: [task], logger: { warn }, ...options });
  return { said, task, app, [Symbol.asyncDispose]: () => app.close() };
}

const codec = encrypt({ keys: [Buffer.alloc(32, 1).toString("base64")] });

test.each([{}, { codec }])("an id with another input warns once, case %#", async (options) => {
  await using t = setUp({}, options);
  await t.task.delay({ month: "May", at: new Date(0), none: undefined }, { id: "a" });
  await t.task.delay({ at: new Date(0), month: "May", none: undefined }, { id: "a" });
  expect(t.said).toEqual([]);
  for (const month of ["June", "July"]) await t.task.delay({ month }, { id: "a" });
  expect(t.said).toEqual([expect.stringContaining("existing task a, but with another input")]);
});

test("so does an id that occurs twice in one list", async () => {
  await using t = setUp();
  await (await t.app).tasks.enqueueMany(
    "mail",
    [1, 2].map((input) => ({ id: "a", input })),
  );
  expect(t.said).toEqual([expect.stringContaining("with another input")]);
});

test("so does an id that occurs twice in one list of a transaction", async () => {
  const said: string[] = [];
  const task = defineTask({ name: "mail", run(_input: number) {} });
  const warn = (text: string) => void said.push(text);
  await using _app = await testApp({ tasks: [task], logger: { warn } });
  const tx = {};
  await task.delayMany([1, 1], () => ({ id: "same", tx }));
  expect(said).toEqual([]);
  await task.delayMany([1, 2], () => ({ id: "a", tx }));
  expect(said).toEqual([expect.stringContaining("existing task a, but with another input")]);
});

test("the warning for a canvas does not name its inner task", async () => {
  await using t = setUp();
  await t.app;
  for (const input of [1, 2]) await chain(t.task, t.task).delay(input, { id: "a" });
  expect(t.said).toEqual([expect.stringMatching(/^a canvas was enqueued with the id of/)]);
});
