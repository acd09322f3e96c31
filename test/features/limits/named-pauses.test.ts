import { expect, test, vi } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { responseError } from "../../../src/kinds/http/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const LIMITS = {
  tenant: { across: "tenant", key: (tenant: string) => tenant, starts: "10/1m", cost: 2 },
  provider: { across: "provider", starts: "100/1m" },
};

function busy(status = 429, body: string | ReadableStream = "Slow down"): Response {
  return new Response(body, { status, headers: { "retry-after": "60" } });
}

test.each([
  ["tenant", ["tenant", "provider"], ["tenant a"]],
  ["tenant", ["provider", "tenant"], ["tenant a"]],
  ["provider", ["provider", "tenant"], ["provider all"]],
  [true, ["tenant", "provider"], ["provider all"]],
  [true, ["provider", "tenant"], ["tenant a"]],
  ["typo", ["tenant", "provider"], []],
] as const)("pausesLimit: %s among %j pauses %j", async (pausesLimit, names, expected) => {
  const error = await responseError(busy(), { pausesLimit });
  const limit = names.map((name) => LIMITS[name]);
  const call = defineTask<string>({ name: "call", limit, run: () => Promise.reject(error) });
  await using t = await testApp({ tasks: [call], logger: false });
  await t.until((await call.delay("a")).settle());
  const { items } = await t.app.limits.list();
  const pauses = items.flatMap(({ limit, paused }) =>
    paused.map(({ key = "all" }) => `${limit} ${key}`),
  );
  expect(pauses).toEqual(expected);
});

test.each(["Zoë & Co", "text:YQ", "x".repeat(2_000)])(
  "pausesLimit: a key that is stored encoded is paused too (%#)",
  async (tenant) => {
    const error = await responseError(busy());
    const run = () => Promise.reject(error);
    const call = defineTask<string>({ name: "call", limit: LIMITS.tenant, run });
    await using t = await testApp({ tasks: [call], logger: false });
    await t.until((await call.delay(tenant)).settle());
    const { id } = await call.delay(tenant);
    await t.skip("30s");
    expect((await t.app.tasks.get(id))?.state).toBe("pending");
  },
);

test("pausesLimit: tasks that fail at once pause all their keys, with one write each", async () => {
  const tenants = Array.from({ length: 30 }, (_, number) => `t${number}`);
  const error = await responseError(busy());
  const allStarted = Promise.withResolvers<never>();
  let started = 0;
  const run = () => {
    started += 1;
    if (started === tenants.length) allStarted.reject(error);
    return allStarted.promise;
  };
  const call = defineTask<string>({ name: "call", limit: LIMITS.tenant, run });
  const worker = { concurrency: tenants.length };
  await using t = await testApp({ tasks: [call], worker, logger: false });
  const commit = vi.spyOn(t.app.store, "commit");
  await call.delayMany(tenants);
  await t.skip("1s");
  expect((await t.app.limits.get("tenant")).paused).toHaveLength(tenants.length);
  const writes = commit.mock.calls.flatMap(([parts]) => parts.flatMap((part) => part.writes));
  const ofLimit = writes.filter((write) => write.op === "put" && write.key === "limit/tenant");
  expect(ofLimit).toHaveLength(tenants.length);
});

test("a whole limit can be paused while the most keys are", { tags: "long" }, async () => {
  const call = defineTask<string>({ name: "call", limit: LIMITS.tenant, run() {} });
  await using t = await testApp({ tasks: [call], worker: false });
  const { limits } = t.app;
  for (let number = 0; number < 1_000; number += 1) {
    await limits.pause("tenant", { key: `t${number}`, for: "5m" });
  }
  expect(await limits.pause("tenant")).toHaveProperty("changed", true);
  expect(await limits.pause("tenant", { key: "t0", for: "1h" })).toHaveProperty("changed", true);
  await expect(limits.pause("tenant", { key: "more" })).rejects.toThrow(/At most 1000 keys/);
});

test("responseError: only a busy service with Retry-After pauses a limit", async () => {
  expect(await responseError(busy())).toMatchObject({
    message: "The server returned 429 Too Many Requests: Slow down",
    ...{ code: "HTTP_STATUS", retryAfterMs: 60_000, pausesLimit: true, final: false },
  });
  const named = { pausesLimit: "llm" };
  expect(await responseError(busy(400), named)).toMatchObject({ pausesLimit: false, final: true });
  const silent = new Response(null, { status: 429 });
  expect(await responseError(silent, named)).toMatchObject({ pausesLimit: false, final: false });
});

test("responseError: a body may be endless, broken or read already", async () => {
  const endless = new ReadableStream({ pull: (to) => to.enqueue(Buffer.from("more")) });
  expect((await responseError(busy(503, endless))).body).toHaveLength(1_000);
  const broken = new ReadableStream({ pull: (to) => to.error(new Error("Reset.")) });
  expect((await responseError(busy(503, broken))).body).toBe("");
  const read = busy();
  await read.text();
  expect(await responseError(read)).toMatchObject({ body: "", retryAfterMs: 60_000 });
});

test("responseError: refuses what is not a response or a limit", async () => {
  await expect(responseError(Promise.resolve(busy()) as never)).rejects.toThrow(/awaited fetch/);
  await expect(responseError(busy(), { pausesLimit: 1 as never })).rejects.toThrow(/got 1/);
});
