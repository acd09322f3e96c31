import { randomUUID } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { ETCD_LINES, POSTGRES_VERSIONS } from "../../support/extent.ts";
import { startPostgres } from "../../support/postgres-server.ts";

/** A store for one scenario, and a directory for its files. */
export interface ScenarioStore extends AsyncDisposable {
  /** With a suffix such as `_2`, it names another store on the same server. */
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

const postgreses = POSTGRES_VERSIONS.map(
  (version): StoreKind => ({
    name: `PostgreSQL ${version}`,
    open: async () => {
      const server = await startPostgres({}, version);
      return withDirectory(
        () => `${server.url}?schema=scenario`,
        () => server[Symbol.asyncDispose](),
      );
    },
  }),
);

/** Every kind of store that processes can share. A missing server throws `MissingProgram`. */
export const scenarioStores: readonly StoreKind[] = [embedded, ...postgreses, ...etcds];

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
