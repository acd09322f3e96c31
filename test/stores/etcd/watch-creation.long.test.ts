/** Watches are created without waiting for each other, and each gets its own answer. */
import { describe, expect, test } from "vitest";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { keyRange } from "../../../src/store/range.ts";
import { putPart, takeEvents } from "../../support/etcd-driver.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { ETCD_LINES } from "../../support/extent.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

describe.each(ETCD_LINES)("etcd %s", (line) => {
  test("after the first watch, many reach the server before any is answered", async () => {
    await using server = await startEtcd({ line });
    await using proxy = await TcpProxy.start(server.endpoint);
    await using store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
    await store.commit([putPart("key/0")]);
    const watch = (n: number) =>
      store.watch(keyRange(`key/${n}`), { after: 1 })[Symbol.asyncIterator]();
    await watch(0).next();
    proxy.mode = "drop-replies";
    for (let n = 1; n < 50; n += 1) watch(n);
    const watchers = async () => {
      const metrics = await fetch(`http://127.0.0.1:${server.endpoint.port}/metrics`);
      return /^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(await metrics.text())?.[1];
    };
    await expect.poll(watchers).toBe("50");
  });

  test("a denied watch among many ends only itself", async () => {
    await using server = await startEtcd({ line, auth: true });
    await server.ctl("role", "add", "part");
    await server.ctl("role", "grant-permission", "part", "--prefix=true", "readwrite", "mine/");
    await server.ctl("user", "add", "part:of-it");
    await server.ctl("user", "grant-role", "part", "part");
    const user = { username: "part", password: "of-it" };
    await using store = await openEtcdStore({ endpoints: [server.endpoint], ...user });
    const keys = Array.from({ length: 100 }, (_, n) => `${n % 7 === 0 ? "other" : "mine"}/${n}`);
    const isMine = (key: string) => key.startsWith("mine/");
    const outcomes = keys.map((key) =>
      takeEvents(store.watch(keyRange(key), { after: 1 }), 1).then(
        ([event]) => event?.key,
        ({ code }) => code,
      ),
    );
    await Promise.all(keys.filter(isMine).map((key) => store.commit([putPart(key)])));
    const expected = keys.map((key) => (isMine(key) ? key : "STORE_DENIED"));
    expect(await Promise.all(outcomes)).toEqual(expected);
  });
});
