import { afterAll, beforeAll, expect, test } from "vitest";
import { type App, createApp, defineTask } from "../../../src/index.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { Http2Proxy } from "../../support/http2-proxy.ts";

/** What nginx takes unless it is told otherwise. */
const BODY_BYTES_MAX = 1_048_576;
const PAYLOAD_BYTES_MAX = 1_048_576;

let server: EtcdServer;
let proxy: Http2Proxy;
let app: App;

const echo = defineTask({ name: "echo", run: (length: number) => "x".repeat(length) });
const measure = defineTask({ name: "measure", run: (text: string) => text.length });
const all = defineTask({
  name: "all",
  run: async (count: number, ctx) => {
    const inputs = Array.from({ length: count }, () => "x".repeat(50_000));
    const lengths = await (await ctx.map(measure, inputs)).toArray();
    return lengths.reduce((sum, length) => sum + length, 0);
  },
});

beforeAll(async () => {
  server = await startEtcd();
  proxy = await Http2Proxy.start(server.endpoint, { bodyBytesMax: BODY_BYTES_MAX });
  app = await createApp({
    store: `etcd://127.0.0.1:${proxy.endpoint.port}/limit`,
    tasks: [echo, measure, all],
    payloadBytesMax: PAYLOAD_BYTES_MAX,
    logger: false,
  });
  await app.createWorker({ concurrency: 4 }).start();
});

afterAll(async () => {
  await app.close();
  await proxy[Symbol.asyncDispose]();
  await server.stop();
});

test("proxy limit: many tasks, and those that a workflow begins, come in requests that fit", async () => {
  const handles = await measure.delayMany(Array.from({ length: 40 }, () => "x".repeat(100_000)));
  expect(handles).toHaveLength(40);
  const workflow = await all.delay(60);
  expect(await workflow.result({ timeout: HANG_MS })).toBe(3_000_000);
  expect(proxy.refused).toBe(0);
});

test("proxy limit: what cannot fit is refused once, with its size and the setting", async () => {
  const before = proxy.refused;
  await expect(measure.delay("x".repeat(PAYLOAD_BYTES_MAX - 10))).rejects.toMatchObject({
    ...{ code: "INVALID_COMMIT", applied: "no" },
    message: expect.stringMatching(/request of 104\d{4} bytes.*client_max_body_size/),
  });
  expect(proxy.refused).toBe(before + 1);
});

test("proxy limit: a task whose result cannot pass fails, and says so", async () => {
  const task = await echo.delay(PAYLOAD_BYTES_MAX - 10);
  await expect(task.result({ timeout: HANG_MS })).rejects.toMatchObject({
    ...{ code: "TASK_FAILED", message: expect.stringContaining("client_max_body_size") },
  });
});
