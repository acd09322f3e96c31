/** When a webhook is retried, fails or waits. */
import { expect, test } from "vitest";
import { declareTask } from "../../../src/index.ts";
import { requestOf } from "../../../src/task/define/enqueue-request.ts";
import { eventFor, HOUR_MS, openCustomers } from "./customers.ts";

const dataOf = ({ body }: { body: string }) => JSON.parse(body).data;

test("webhooks: a 2xx is delivered, whatever its body", async () => {
  await using customers = await openCustomers({
    answer({ path }, response) {
      const json = { "content-type": "application/json" };
      if (path.endsWith("endless")) response.writeHead(200).write("x".repeat(2_000_000));
      else if (path.endsWith("later")) response.writeHead(202, { location: "/poll" }).end();
      else response.writeHead(200, { ...json, "content-encoding": "gzip" }).end("{");
    },
  });
  const { t, deliver, server } = customers;
  for (const id of ["endless", "later", "damaged"]) {
    expect(await t.run(deliver, eventFor(id))).toHaveProperty("delivered", true);
  }
  expect(server.arrived).toHaveLength(3);
});

test.each([undefined, null])("webhooks: the endpoint %s ends the task quietly", async (none) => {
  await using customers = await openCustomers({ endpoint: async () => none });
  const { t, deliver, failures, loudLines } = customers;
  expect(await t.run(deliver, eventFor("ep_1"))).toEqual({ delivered: false });
  expect([failures, loudLines]).toEqual([[], []]);
});

test("webhooks: a 410 fails at once, and every other status is retried", async () => {
  await using customers = await openCustomers({ retry: { attempts: 2 } });
  const { t, deliver, server, failures } = customers;
  const statuses = [301, 307, 400, 401, 404, 409, 410, 429, 500];
  await deliver.delayMany(statuses.map((status) => eventFor(`ep_${status}`)));
  await t.skip("1s");
  expect(failures).toMatchObject([
    { input: { endpoint: "ep_410" }, reason: "no-retry", error: { status: 410 } },
  ]);
  await t.skip("1m");
  expect(failures.map(({ error }) => error.status).sort()).toEqual(statuses);
  expect(server.arrived).toHaveLength(2 * statuses.length - 1);
});

test("webhooks: retries end after three days, and a manual one has three more", async () => {
  await using customers = await openCustomers();
  const { t, deliver, server, failures, lookups } = customers;
  const dueAt = t.clock.now() + 24 * HOUR_MS;
  const task = await deliver.delay(eventFor("ep_500"), { at: new Date(dueAt) });
  const lastAttemptHours = (from: number) => (Number(lookups.at(-1)?.at) - from) / HOUR_MS;
  await t.skip("5d");
  expect(lastAttemptHours(dueAt)).toBeGreaterThan(68);
  expect(lastAttemptHours(dueAt)).toBeLessThan(72);
  expect(lookups.length).toBeLessThan(50);
  expect(failures).toMatchObject([{ reason: "total-timeout", error: { status: 500 } }]);

  const retriedAt = t.clock.now();
  await t.app.tasks.retry(task.id);
  await t.skip("4d");
  expect(lastAttemptHours(retriedAt)).toBeGreaterThan(68);
  expect(failures).toHaveLength(2);
  const sent = server.arrived.map(({ headers, body }) => `${headers["webhook-id"]} ${body}`);
  expect(new Set(sent).size).toBe(1);

  await t.run(deliver, eventFor("ep_1"));
  expect(new Set(server.arrived.map(({ headers }) => headers["webhook-id"])).size).toBe(2);
});

test("webhooks: Retry-After pauses one endpoint, and cannot prolong the three days", async () => {
  await using customers = await openCustomers({
    limit: { across: "all-webhooks", starts: "100/1s" },
    answer: ({ path }, response) =>
      response.writeHead(path.endsWith("busy") ? 429 : 204, { "retry-after": "99999999" }).end(),
  });
  const { t, deliver, failures, lookups } = customers;
  await deliver.delayMany([eventFor("busy"), eventFor("busy"), eventFor("busy"), eventFor("busy")]);
  await t.skip("1h");
  await deliver.delay(eventFor("fine"));
  await t.skip("22h");
  expect(lookups.map(({ id }) => id)).toEqual(["busy", "fine"]);
  await t.skip("50h");
  expect(lookups.filter(({ id }) => id === "busy")).toHaveLength(3);
  expect(failures.map(({ reason }) => reason)).toEqual(Array(4).fill("total-timeout"));
});

test.each([
  { limit: [], order: [1, 2, 3, 1] },
  { limit: { unfinished: 1 }, order: [1, 3, 1, 2] },
])("webhooks: with the limit $limit, events arrive as $order", async ({ limit, order }) => {
  let hasFailed = false;
  await using customers = await openCustomers({
    limit,
    answer(request, response) {
      const fails = dataOf(request) === 1 && !hasFailed;
      hasFailed ||= fails;
      response.writeHead(fails ? 400 : 204).end();
    },
  });
  const { t, deliver, server } = customers;
  await deliver.delayMany([eventFor("a", 1), eventFor("a", 2)]);
  await t.skip("1s");
  await deliver.delay(eventFor("b", 3));
  await t.skip("1m");
  expect(server.arrived.map(dataOf)).toEqual(order);
});

test.each(["hang", "hang Zoë/#?", `hang${"x".repeat(1_900)}`])(
  "webhooks: an endpoint gets one request at a time, and none for five minutes after a timeout (%#)",
  async (id) => {
    await using customers = await openCustomers();
    const { deliver, lookups, passSeconds } = customers;
    const task = await deliver.delay(eventFor(id));
    await deliver.delay(eventFor(id));
    await passSeconds(14);
    expect(lookups.map(({ signal }) => signal.aborted)).toEqual([false]);
    await passSeconds(2);
    expect((await customers.t.app.tasks.get(task.id))?.error).toMatchObject({
      code: "ATTEMPT_TIMEOUT",
      noAlert: true,
    });
    await deliver.delayMany(["__proto__", "constructor"].map((other) => eventFor(other)));
    await passSeconds(295);
    expect(lookups).toHaveLength(3);
    await passSeconds(10);
    expect(lookups.map((lookup) => lookup.id === id)).toEqual([true, false, false, true]);
  },
);

test("webhooks: a task's own options apply", async () => {
  await using customers = await openCustomers({
    queue: "hooks",
    timeout: "3s",
    totalTimeout: "1m",
    tags: ({ endpoint }) => [`endpoint:${endpoint}`],
  });
  const { deliver, failures, passSeconds } = customers;
  const task = await deliver.delay(eventFor("hang"));
  await passSeconds(4);
  const error = { message: "The attempt timed out after 3000 ms.", noAlert: true };
  expect(await customers.t.app.tasks.get(task.id)).toMatchObject({
    queue: "hooks",
    tags: ["endpoint:hang"],
    error,
  });
  await passSeconds(60);
  expect(failures).toMatchObject([{ reason: "total-timeout", error: { noAlert: true } }]);
});

test("webhooks: a call through a plain declaration gets the limit and the three days", async () => {
  await using customers = await openCustomers();
  const { t, lookups, passSeconds } = customers;
  const declared = declareTask<unknown>({ name: "webhook" });
  // As a web server would, whose app lists only the declaration.
  const { host } = t.app;
  const requestFor = (id: string) => requestOf(declared, eventFor(id), host.payloadBytesMax);
  await passSeconds(1);
  const [first] = await host.enqueueMany(["hang", "hang", "fine"].map(requestFor));
  await passSeconds(30);
  expect(lookups.map(({ id }) => id).sort()).toEqual(["fine", "hang"]);
  expect((await first?.state())?.deadlineAt).toBeDefined();
});
