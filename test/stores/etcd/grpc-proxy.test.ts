import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findEtcd, freePort } from "../../../scripts/etcd.mjs";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { put } from "../../../src/store/part.ts";
import { keyRange } from "../../../src/store/range.ts";
import { putPart, takeEvents } from "../../support/etcd-driver.ts";
import { startEtcd } from "../../support/etcd-server.ts";

/** etcd's own proxy, which passes on the texts of errors without their codes. */
async function startProxy(target: { readonly port: number }) {
  const { etcd } = await findEtcd("3.5");
  const folder = await mkdtemp(join(tmpdir(), "etask-grpc-proxy-"));
  const port = await freePort();
  const flags = [`--endpoints=127.0.0.1:${target.port}`, `--listen-addr=127.0.0.1:${port}`];
  const child = spawn(etcd, ["grpc-proxy", "start", ...flags, `--data-dir=${folder}`], {
    stdio: "ignore",
  });
  return {
    endpoint: { host: "127.0.0.1", port },
    [Symbol.asyncDispose]: async () => {
      const ended = once(child, "exit");
      child.kill("SIGKILL");
      await ended;
      await rm(folder, { recursive: true, force: true });
    },
  };
}

test("grpc-proxy: errors are what they are without it", async () => {
  await using server = await startEtcd();
  await using proxy = await startProxy(server.endpoint);
  await using store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
  const [first] = await store.commit([putPart("a")]);
  const [second] = await store.commit([putPart("a")]);
  await store.compact(second?.revision ?? 0);
  const past = store.range(keyRange("a"), { revision: first?.revision ?? 0 });
  await expect(past).rejects.toMatchObject({ code: "HISTORY_LOST" });
  const { id } = await store.grant(30_000);
  await store.revoke(id);
  const leased = { guards: [], writes: [put("b", Buffer.from("1"), id)] };
  await expect(store.commit([leased])).rejects.toMatchObject({
    ...{ code: "LEASE_LOST", applied: "no", lease: id },
  });
});

test("grpc-proxy: each of many watches gets its own events", async () => {
  await using server = await startEtcd();
  await using proxy = await startProxy(server.endpoint);
  await using store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
  const keys = Array.from({ length: 50 }, (_, n) => `key/${n}`);
  const events = keys.map((key) => takeEvents(store.watch(keyRange(key), { after: 1 }), 1));
  await Promise.all(keys.map((key) => store.commit([putPart(key)])));
  expect((await Promise.all(events)).map(([event]) => event?.key)).toEqual(keys);
});
