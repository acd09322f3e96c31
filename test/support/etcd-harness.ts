import { afterAll, beforeAll } from "vitest";
import { deleteRange } from "../../src/store/delete-range.ts";
import { type EtcdStore, openEtcdStore } from "../../src/store/etcd/index.ts";
import { prefixRange } from "../../src/store/range.ts";
import { type EtcdServer, type EtcdServerOptions, startEtcd } from "./etcd-server.ts";
import { openServerHarness } from "./server-harness.ts";
import type { ClockedHarness } from "./store-harness.ts";

/** Opens harnesses on one server, which runs as long as the test file that calls this. */
export function etcdOpener(
  options: EtcdServerOptions,
  namespace?: string,
): () => Promise<ClockedHarness> {
  let server: EtcdServer | undefined;
  beforeAll(async () => {
    server = await startEtcd(options);
  });
  afterAll(() => server?.stop());
  return async () => {
    if (server === undefined) throw new Error("The server does not run.");
    return openEtcdHarness(server, namespace);
  };
}

/** A store on `server`. */
export function openStoreOn(server: EtcdServer, namespace?: string): Promise<EtcdStore> {
  const { endpoint, url } = server;
  return openEtcdStore({ endpoints: [endpoint], namespace, url });
}

/** A client that has the server or a namespace, emptied, for itself. Time is real. */
async function openEtcdHarness(
  server: EtcdServer,
  namespace: string | undefined,
): Promise<ClockedHarness> {
  const harness = await openServerHarness(() => openStoreOn(server, namespace));
  await deleteRange(harness.store, prefixRange(""));
  return harness;
}
