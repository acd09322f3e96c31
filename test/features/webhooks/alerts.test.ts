/** What an endpoint causes raises no alert, and what the application causes does. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, test, vi } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { webhookTask } from "../../../src/kinds/http/index.ts";

import { createMetrics } from "../../../src/metrics/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { failureOf, run } from "../../support/attempt.ts";
import { eventFor, openCustomers, SECRET } from "./customers.ts";

const eventsFor = (endpoint: string, count: number) => Array(count).fill(eventFor(endpoint));

/** Failures are logged like those of any task. Any other line would be a finding. */
const isNoOutcome = (line: string) => !/^(task failed|attempt failed|a task was ended)/.test(line);

test("webhooks: three days behind a dead endpoint run onFailed, and raise no alert", {
  tags: "long",
}, async () => {
  await using customers = await openCustomers({ limit: { unfinished: 1 } });
  const { t, deliver, failures, findings, loudLines, lookups } = customers;
  await deliver.delayMany([eventFor("ep_410"), ...eventsFor("ep_500", 3)]);
  for (const time of ["1m", "2h", "4199m", "1m"]) {
    await t.skip(time);
    expect(await findings()).toEqual([]);
  }
  expect(failures.map(({ error }) => error.noAlert)).toEqual([true, true, true, true]);
  expect(lookups.length).toBeGreaterThan(20);
  expect(loudLines.filter(isNoOutcome)).toEqual([]);
});

test("webhooks: tasks that were never tried raise no alert, however they were enqueued", async () => {
  await using customers = await openCustomers({
    limit: { unfinished: 1 },
    answer: (_request, response) => response.writeHead(503, { "retry-after": "86400" }).end(),
  });
  const { t, deliver, failures, findings, loudLines } = customers;
  await deliver.delay(eventFor("busy"), { totalTimeout: "4d" });
  await t.skip("1s");
  await deliver.delay(eventFor("busy"));
  await deliver.derive({ priority: 6 }).delay(eventFor("busy"));
  // It lacks the definition, and opens on the test's store.
  await using stranger = await createApp({ logger: false });
  await stranger.tasks.enqueue("webhook", eventFor("busy"));
  for (const time of ["2m", "2h", "4199m"]) {
    await t.skip(time);
    expect(await findings()).toEqual([]);
  }
  const neverTried = failures.filter(({ error }) => error.code === "ATTEMPT_TIMEOUT");
  expect(neverTried.map(({ error }) => error.noAlert)).toEqual([true, true, true]);
  expect(loudLines.filter(isNoOutcome)).toEqual([]);
});

test("webhooks: hanging endpoints neither fill the slots nor raise an alert", {
  tags: "long",
}, async () => {
  await using customers = await openCustomers({ app: { worker: { concurrency: 2 } } });
  const { t, deliver, findings, loudLines, passSeconds } = customers;
  // These give the type a usual time, beside which the timeouts are a slowdown.
  await deliver.delayMany(eventsFor("fine", 30));
  await t.skip("10m");
  await deliver.delayMany([1, 2, 3, 4, 5, 6].flatMap((number) => eventsFor(`hang${number}`, 5)));
  await passSeconds(60);
  const healthy = await deliver.delay(eventFor("fine"));
  await passSeconds(1);
  expect((await t.app.tasks.get(healthy.id))?.state).toBe("succeeded");
  await t.skip("200s");
  for (let seconds = 0; seconds < 440; seconds += 10) {
    await passSeconds(10);
    expect(await findings()).toEqual([]);
  }
  expect(loudLines.filter(isNoOutcome)).toEqual([]);
});

test("webhooks: the metrics of the alert rules leave out what endpoints cause", async () => {
  await using customers = await openCustomers();
  const { t, deliver, passSeconds } = customers;
  using metrics = createMetrics(t.app, { clock: t.clock });
  await deliver.delayMany([eventFor("ep_410"), ...eventsFor("hang", 2)]);
  await passSeconds(60);
  const lines = (await metrics.text()).split("\n");
  expect(lines).toContain('etask_routine_failures_total{queue="default",task="webhook"} 1');
  expect(lines).toContain('etask_queue_waiting{queue="default"} 2');
  expect(lines).toContain('etask_queue_oldest_seconds{queue="default"} 0');
  expect(lines.filter((line) => line.startsWith("etask_findings{"))).toEqual([]);
});

test("webhooks: the time of a pause does not count as a wait for a slot", async () => {
  await using customers = await openCustomers({ app: { worker: { concurrency: 1 } } });
  const { deliver, findings, lookups, passSeconds } = customers;
  await deliver.delayMany(eventsFor("hang1", 2));
  await passSeconds(310);
  // These hold the slot when the first pause ends, and one of them stores a pause of its own.
  await deliver.delayMany([eventFor("hang2"), eventFor("hang3")], { priority: 9 });
  await passSeconds(20);
  expect(lookups.map(({ id }) => id).sort()).toEqual(["hang1", "hang2", "hang3"]);
  expect(await findings()).toEqual([]);
});

test("webhooks: a workflow that waits for a paused endpoint is not stuck", async () => {
  await using customers = await openCustomers();
  const { t, deliver, findings, passSeconds } = customers;
  const order = defineTask({
    name: "order",
    limit: { unfinished: 1 },
    run: (_: undefined, ctx) => ctx.run(deliver, eventFor("hang")),
  });
  await t.restart({ tasks: [deliver, order] });
  await order.delayMany([undefined, undefined]);
  await passSeconds(120);
  expect(await findings()).toEqual([]);
});

test("webhooks: an endpoint may use up a long timeout", async () => {
  await using customers = await openCustomers({ timeout: "2m" });
  const { t, deliver, findings, passSeconds } = customers;
  await deliver.delayMany(eventsFor("fine", 6));
  await t.skip("2m");
  await deliver.delayMany(eventsFor("hang", 2));
  await passSeconds(100);
  expect(await findings()).toEqual([]);
});

test("webhooks: a pause that is slow to store does not count as the handler's time", async () => {
  await using customers = await openCustomers();
  const { t, deliver, loudLines } = customers;
  const commit = t.app.store.commit.bind(t.app.store);
  const pausing = Promise.withResolvers<void>();
  vi.spyOn(t.app.store, "commit").mockImplementation(async (parts) => {
    const writes = parts.flatMap((part) => part.writes);
    if (writes.some((write) => write.op === "put" && write.key === "limit/webhook")) {
      pausing.resolve();
      await t.clock.sleep(20_000);
    }
    return commit(parts);
  });
  const { id } = await deliver.delay(eventFor("hang"));
  await customers.passSeconds(10);
  await t.clock.advance(6_000);
  await pausing.promise;
  await t.clock.advance(21_000);
  expect((await t.app.tasks.get(id))?.error).toMatchObject({ noAlert: true });
  expect(loudLines.filter(isNoOutcome)).toEqual([]);
});

test("webhooks: a lookup that throws is retried, and alerts until the end", async () => {
  await using customers = await openCustomers({
    endpoint: () => Promise.reject(new Error("The database is down.")),
  });
  const { t, deliver, failures, findings, loudLines } = customers;
  await deliver.delay(eventFor("ep_1"), { totalTimeout: "10m" });
  await t.skip("2m");
  expect(await findings()).toEqual(["retry-later"]);
  expect(loudLines).toContain("attempt failed, the task will be retried");
  await t.app.limits.pause("webhook");
  await t.skip("9m");
  expect(await findings()).toEqual(["failed"]);
  expect(failures.map(({ error }) => error.noAlert)).toEqual([undefined]);
});

test("webhooks: a lookup that uses up the timeout alerts, and pauses nothing", async () => {
  await using customers = await openCustomers({
    endpoint: async (_id, { signal }) => {
      await once(signal, "abort");
      return { url: customers.server.url(), secret: SECRET };
    },
  });
  const { t, deliver } = customers;
  const task = await deliver.delay(eventFor("ep_1"));
  await t.clock.advance("16s");
  const { error } = (await t.app.tasks.get(task.id)) ?? {};
  expect([error?.code, error?.noAlert]).toEqual(["ATTEMPT_TIMEOUT", undefined]);
  await t.clock.advance("10s");
  expect((await t.app.tasks.get(task.id))?.state).toBe("running");
  await t.clock.advance("10s");
});

test("webhooks: a pause of the whole limit is a finding", async () => {
  await using customers = await openCustomers();
  const { t, deliver, findings } = customers;
  await t.app.limits.pause("webhook");
  await deliver.delay(eventFor("ep_1"));
  await t.skip("1m");
  expect(await findings()).toEqual(["limit-paused"]);
});

test("webhooks: a full limit that all endpoints share is a finding", async () => {
  await using customers = await openCustomers({ limit: { across: "all", starts: "1/1d" } });
  const { t, deliver, findings } = customers;
  await deliver.delayMany([eventFor("a"), eventFor("b")]);
  await t.skip("2h");
  expect(await findings()).toEqual(["limit"]);
});

test("webhooks: so is a wait for a free slot", async () => {
  await using customers = await openCustomers({
    timeout: "1h",
    app: { worker: { concurrency: 1 } },
  });
  const { deliver, findings, passSeconds } = customers;
  await deliver.delay(eventFor("hang"));
  await passSeconds(1);
  await deliver.delay(eventFor("fine"));
  await passSeconds(310);
  expect(await findings()).toEqual(["places-taken"]);
});

test("webhooks: a private address is no finding, but the log shows it", async () => {
  await using customers = await openCustomers({ allowPrivate: undefined });
  const { t, deliver, failures, findings, loudLines } = customers;
  await deliver.delay(eventFor("ep_1"));
  await t.skip("1s");
  expect(failures).toMatchObject([{ reason: "no-retry" }]);
  expect([await findings(), loudLines]).toEqual([[], ["task failed"]]);
});

test("webhooks: a connection that never opens pauses the endpoint", { tags: "long" }, async () => {
  // Real time: undici's own timer ends the handshake, which this server does not answer.
  await using server = createServer((socket) => socket.on("error", () => {}).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const endpoint = () => ({ url, secret: SECRET });
  const task = webhookTask({ name: "webhook", endpoint, allowPrivate: ["127.0.0.1"] });
  const error = await failureOf(run(task, eventFor("ep_1")));
  expect(error).toMatchObject({ noAlert: true, pausesLimit: true, retryAfterMs: 300_000 });
});
