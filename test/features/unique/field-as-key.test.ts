/** A fixed key such as `unique: "userId"` would give one user the result of another. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const INPUT = { userId: 1, "user-id": "a", shop: { id: 2 }, by: "email", email: "", reindex: true };
const defineMail = (definition = {}) =>
  defineTask({ name: "mail", run(_input: unknown) {}, ...definition });

test.each([
  [{ unique: "userId" }, {}, /^unique is the fixed key "userId".*input\.userId.*\(\) => "userId"/],
  [{}, { unique: "user-id" }, /input\["user-id"\]/],
  [{ unique: { key: "shop.id" } }, {}, /^unique\.key .*input\.shop\.id/],
  [{ throttle: { key: "userId", per: "1m" } }, {}, /^throttle\.key/],
  [{ debounce: { key: "userId", wait: "1m" } }, {}, /^debounce\.key/],
])("a key that names an id is refused: %j %j", async (definition, call, text) => {
  const mail = defineMail(definition);
  await using t = await testApp({ tasks: [mail] });
  await expect(mail.delay(INPUT, call)).rejects.toThrow(text);
  await expect(mail.delayMany([INPUT], call)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  expect((await t.app.tasks.list()).items).toEqual([]);
});

test("so it is in a call by name, and in a schedule", async () => {
  await using t = await testApp({ tasks: [] });
  const refusal = /fixed key "userId"/;
  await expect(t.app.tasks.enqueue("mail", INPUT, { unique: "userId" })).rejects.toThrow(refusal);
  const schedule = { task: "mail", input: INPUT, every: "1h", unique: "userId" } as const;
  await expect(t.app.schedules.create("hourly", schedule)).rejects.toThrow(refusal);
});

test.each(["nightly", "constructor", "email", "reindex", "shop", () => "userId"])(
  "%s is a fixed key",
  async (unique) => {
    const mail = defineMail({ unique });
    await using _app = await testApp({ tasks: [mail] });
    const handles = await mail.delayMany([INPUT, null, "text"]);
    expect(new Set(handles.map(({ id }) => id)).size).toBe(1);
  },
);

test("a child task that waives the key goes on", async () => {
  const mail = defineMail({ unique: "userId", run: () => "sent" });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.run(mail, INPUT, { unique: false }),
  });
  await using _app = await testApp({ tasks: [mail, flow] });
  expect(await (await flow.delay(undefined)).result()).toBe("sent");
});
