/** `doctor` beside the real 0.4.0. */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { checkDeploy } from "../../../src/diagnosis/deploy.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import * as current from "../../../src/index.ts";
import type * as rpc from "../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { buildRelease } from "../../support/releases.ts";

let old: typeof current & typeof rpc;
beforeAll(async () => {
  const dist = join(await buildRelease("0.4.0"), "dist");
  const paths = ["index.js", "tasks/rpc/index.js"];
  old = Object.assign({}, ...(await Promise.all(paths.map((path) => import(join(dist, path))))));
}, 300_000);

const QUIET = { beat: false, logger: false } as const;
const run = () => {};

test.each([
  ["onFailed (job)", { onFailed: run }, {}],
  ["unique.replace (job)", { unique: { key: "k", replace: true } }, {}],
  ["payloadBytesMax above 1 MiB", {}, { payloadBytesMax: 4_194_304 }],
])("doctor: warns of %s while a worker of 0.4.0 is live", async (feature, ofTask, ofApp) => {
  const storage = createMemoryStorage();
  const tasks = [old.defineTask({ name: "plain", run })];
  await using before = await old.createApp({ store: storage.open(), tasks, ...QUIET });
  const worker = before.createWorker();
  await worker.start();
  expect(await checkDeploy(storage.open())).toEqual([]);
  const job = current.defineTask({ name: "job", run, ...ofTask });
  const store = storage.open();
  await using app = await current.createApp({ store, tasks: [job], ...QUIET, ...ofApp });
  await app.createWorker().start();
  await expect.poll(() => checkDeploy(store), { timeout: 20_000 }).toHaveLength(1);
  const messages = [];
  for await (const { code, message } of examineWork(app, "memory:", systemClock)) {
    if (code === "feature-too-early") messages.push(message);
  }
  expect(messages).toEqual([expect.stringContaining(feature)]);
  await worker.stop();
  expect(await checkDeploy(store)).toEqual([]);
});

test("doctor: names the Beat and an agent of 0.4.0, and sees replace in a call", async () => {
  const storage = createMemoryStorage();
  await using app = await current.createApp({ store: storage.open(), ...QUIET });
  await app.tasks.enqueue("job", 1, { unique: { key: "k", replace: true } });
  await using before = await old.createApp({ store: storage.open(), ...QUIET });
  before.createBeat().start();
  const options = { name: "n", address: "127.0.0.1:0", methods: { run } };
  await using _agent = await old.serveAgent({ store: storage.open(), ...options });
  await expect
    .poll(async () => (await checkDeploy(app.store))[0]?.message, { timeout: 20_000 })
    .toMatch(/the leading Beat.*agent n.*unique\.replace \(job\)/);
});
