/** An app opens during a request. Nothing that outlives the request may keep its async context. */
import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { expect, onTestFinished, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { openFolder } from "../../support/program.ts";

const STORES = {
  postgres: () => startPostgres(),
  etcd: () => startEtcd(),
  async embedded() {
    const folder = await openFolder();
    const url = `embedded:${folder.path}/store`;
    return { url, [Symbol.asyncDispose]: () => folder[Symbol.asyncDispose]() };
  },
};

test.each(Object.entries(STORES))("request: no timer or socket keeps it (%s)", async (_, start) => {
  await using server = await start();
  const request = new AsyncLocalStorage<boolean>();
  const alive = new Map<number, string>();
  const hook = createHook({
    init(id, type) {
      const lasts = type === "Timeout" || type === "TCPWRAP";
      if (lasts && request.getStore()) alive.set(id, `${type} ${new Error().stack}`);
    },
    destroy: (id) => void alive.delete(id),
  }).enable();
  onTestFinished(() => {
    hook.disable();
    request.disable();
  });

  const mail = defineTask({ name: "mail", run() {} });
  const opening = createApp({ store: server.url, tasks: [mail], logger: false });
  // So many awaited results share one watch, which is reviewed periodically.
  const enqueue = () => Promise.all(Array.from({ length: 80 }, () => mail.delay()));
  const handles = await request.run(true, enqueue);
  await using app = await opening;
  const waiting = await mail.delay(undefined, { in: "1h" });
  const results = request.run(true, () => Promise.all(handles.map((each) => each.result())));
  waiting.result().catch(() => {});
  await app.createWorker().start();
  await results;
  // Later requests keep the app busy.
  const aliveAfterWork = async () => {
    await Promise.all((await enqueue()).map((each) => each.result()));
    return [...alive.values()];
  };
  await expect.poll(aliveAfterWork, { timeout: HANG_MS }).toEqual([]);
});
