/** Credentials in an error are masked before they are stored. */
import { expect, test } from "vitest";
import { z } from "zod";
import { defineTask } from "../../../src/index.ts";
import { errorOf, failureMessage } from "../../../src/kinds/rpc/failure-message.ts";
import { failureOf } from "../../../src/task/failure.ts";
import { testApp } from "../../../src/testing/index.ts";

const fieldsWith = (secret: string) => ({
  status: 401,
  input: `postgres://shop:${secret}@db/shop`,
  headers: { authorization: secret, accept: "*/*" },
});
const GIVEN = fieldsWith("top#secret");
const MASKED = fieldsWith("***");

async function refuse(): Promise<void> {
  const cause = Object.assign(new Error("Refused.", { cause: GIVEN }), GIVEN);
  throw Object.assign(new Error("Not synced.", { cause }), GIVEN);
}

test("credentials: a task and its hook have masked fields, also in causes", async () => {
  const errors: unknown[] = [];
  const sync = defineTask({
    name: "sync",
    run: refuse,
    onFailed: ({ error }) => void errors.push(error),
  });
  await using t = await testApp({ tasks: [sync] });
  const { id } = await sync.delay();
  await t.skip("3s");
  const task = await t.app.tasks.get(id);
  const cause = { fields: MASKED, cause: { message: JSON.stringify(MASKED) } };
  expect(task?.error).toMatchObject({ fields: MASKED, cause });
  expect(errors).toMatchObject([MASKED]);
  expect(JSON.stringify([task, errors])).not.toContain("top#secret");
  expect(GIVEN).toEqual(fieldsWith("top#secret"));
});

test("credentials: a catch gets masked fields from a step and from a child", async () => {
  const child = defineTask({ name: "child", run: refuse });
  const fieldsOf = ({ cause }: { cause: object }) => ({ ...cause, cause: undefined });
  const flow = defineTask({
    name: "flow",
    run: async (_: null, ctx) => [
      await ctx.step("own", refuse).catch(fieldsOf),
      await ctx.run(child, undefined).catch(fieldsOf),
    ],
  });
  await using t = await testApp({ tasks: [flow, child] });
  expect(await t.run(flow, null)).toMatchObject([MASKED, MASKED]);
});

test("credentials: a worker masks the fields that an agent has sent unmasked", () => {
  const sent = { ...failureMessage(new Error("Refused.")), fieldsJson: JSON.stringify(GIVEN) };
  expect({ ...errorOf(sent) }).toMatchObject(MASKED);
});

test("credentials: no message or stack has the password of a URL", async () => {
  const textWith = (secret: string) =>
    `psql postgres://shop:${secret}@db/shop?sslpassword=${secret} failed\nCookie: missing`;
  const text = textWith("top#secret");
  const sync = defineTask({
    name: "sync",
    run: () => Promise.reject(new AggregateError([new Error(text)], text, { cause: text })),
  });
  await using t = await testApp({ tasks: [sync] });
  const { id } = await sync.delay();
  await t.skip("3s");
  const task = await t.app.tasks.get(id);
  const message = textWith("***");
  const masked = { message, stack: expect.stringContaining(message) };
  expect(task?.error).toMatchObject({ ...masked, cause: { message }, errors: [masked] });
  expect(JSON.stringify(task)).not.toContain("top#secret");
});

test("credentials: a message is masked before it is shortened", () => {
  const error = new Error(`${" ".repeat(4_000)}redis://:${"hunter2".repeat(1_000)}@cache`);
  expect(JSON.stringify(failureOf(error))).not.toContain("hunter2");
});

test("credentials: the sender of a callback gets no password from the schema's error", async () => {
  const schema = z.string().refine(() => false, "postgres://shop:hunter2@db is down");
  let token = "";
  const flow = defineTask({
    name: "flow",
    async run(_: null, ctx) {
      const callback = await ctx.callback("approve", { timeout: "10m", schema });
      token = callback.token;
      return callback.result();
    },
  });
  await using t = await testApp({ tasks: [flow] });
  await flow.delay(null);
  await t.skip("3s");
  const completed = t.until(t.app.callbacks.complete(token, "yes"));
  await expect(completed).rejects.toThrow("postgres://shop:***@db is down");
});
