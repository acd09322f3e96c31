import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { keyAbsent, type Part, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { putPart } from "../../support/etcd-driver.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { Http2Proxy } from "../../support/http2-proxy.ts";

let server: EtcdServer;
const failures: unknown[] = [];
const note = (event: unknown) => failures.push(event);

beforeAll(async () => {
  server = await startEtcd();
});

afterAll(() => server.stop());

beforeEach(() => {
  failures.length = 0;
  subscribe("etask:store:reconnecting", note);
});

afterEach(() => {
  unsubscribe("etask:store:reconnecting", note);
});

test("goaway: what a proxy did not look at goes to a new connection, and is done once", async () => {
  await using proxy = await Http2Proxy.start(server.endpoint, { requestsMax: 30 });
  await using store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
  const keys = Array.from({ length: 200 }, (_, n) => `goaway/${n}`);
  const once = (key: string): Part => ({
    guards: [keyAbsent(key)],
    writes: [put(key, Buffer.from(key))],
  });
  const results = await Promise.all(keys.map((key) => store.commit([once(key)])));
  expect(new Set(results.flat().map(({ applied }) => applied))).toEqual(new Set([true]));
  expect((await store.range(prefixRange("goaway/"))).entries).toHaveLength(200);
  expect(proxy.connections).toBeGreaterThan(200 / 30);
  expect(failures).toEqual([]);
});

test("goaway: watches and leases go on elsewhere when their connection is ended so", async () => {
  await using proxy = await Http2Proxy.start(server.endpoint, {});
  await using store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
  const { id } = await store.grant(60_000);
  await store.keepAlive(id);
  const [written] = await store.commit([putPart("watched/a")]);
  const watch = store.watch(prefixRange("watched/"), { after: written?.revision ?? 0 });
  const changes = watch[Symbol.asyncIterator]();
  for (const key of ["watched/b", "watched/c"]) {
    const change = changes.next();
    await store.commit([putPart(key)]);
    expect((await change).value.events).toMatchObject([{ key }]);
    await proxy.restart();
    await store.keepAlive(id);
  }
  expect(failures).toEqual([]);
  await changes.return?.();
});
