import { randomUUID } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { ETCD_LINES, WITHOUT_ETCD } from "../../support/extent.ts";

/** A store for one scenario, and a directory for its files. */
export interface ScenarioStore extends AsyncDisposable {
  readonly url: string;
  readonly directory: string;
}

interface StoreKind {
  readonly name: string;
  open(): Promise<ScenarioStore>;
}

const embedded: StoreKind = {
  name: "embedded",
  open: async () => withDirectory((dir) => `embedded:${dir}/store`),
};

const etcds = ETCD_LINES.map(
  (line): StoreKind => ({
    name: `etcd ${line}`,
    open: async () => {
      const server: EtcdServer = await startEtcd({ line });
      return withDirectory(
        () => `${server.url}/${randomUUID()}`,
        () => server.stop(),
      );
    },
  }),
);

/** Every kind of store that processes can share. */
export const sharedStores: readonly StoreKind[] = [embedded, ...etcds];

/** Those of them that this machine has. */
export const scenarioStores: readonly StoreKind[] = WITHOUT_ETCD ? [embedded] : sharedStores;

async function withDirectory(
  urlIn: (directory: string) => string,
  stop: () => Promise<void> = async () => {},
): Promise<ScenarioStore> {
  const directory = await mkdtemp(join(tmpdir(), "etask-scenario-"));
  return {
    url: urlIn(directory),
    directory,
    [Symbol.asyncDispose]: async () => {
      await stop();
      await rm(directory, { recursive: true, force: true });
    },
  };
}
