import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { BeatOptions } from "../src/beat/beat-options.ts";
import { openStore } from "../src/store/open-store.ts";
import { prefixRange } from "../src/store/range.ts";
import type { Store } from "../src/store/store.ts";
import { redactStoreUrl } from "../src/store/store-url.ts";
import { startEtcd } from "../test/support/etcd-server.ts";
import { startPostgres } from "../test/support/postgres-server.ts";

/** The store of a run. */
export interface Target extends AsyncDisposable {
  readonly title: string;
  readonly url: string;
  readonly store: Store;
  readonly beat: BeatOptions;
}

/**
 * By default, etcd keeps its last 105,000 writes in memory, and takes hours to reach that level.
 */
const SHORT_LOG = ["--snapshot-count=1000", "--experimental-snapshot-catchup-entries=500"];

/** Opens a store for one run: a new one of the named kind, or an empty one at a URL. */
export async function openTarget(given: string): Promise<Target> {
  switch (given) {
    case "etcd": {
      const server = await startEtcd({ flags: SHORT_LOG });
      const title = `etcd ${server.version}`;
      return targetAt(title, server.url, { compaction: "1m" }, () => server.stop());
    }
    case "postgres": {
      const server = await startPostgres();
      const stop = () => server[Symbol.asyncDispose]();
      return targetAt("PostgreSQL", server.url, { compaction: "1m" }, stop);
    }
    case "embedded": {
      const directory = await mkdtemp(join(tmpdir(), "etask-soak-store-"));
      const remove = () => rm(directory, { recursive: true, force: true });
      return targetAt("an embedded store", `embedded:${directory}`, {}, remove);
    }
    default:
      return targetAt(redactStoreUrl(given), given, {}, async () => {});
  }
}

async function targetAt(
  title: string,
  url: string,
  beat: BeatOptions,
  remove: () => Promise<void>,
): Promise<Target> {
  const store = await openStore(url);
  const { entries } = await store.range(prefixRange(""), { limit: 1 });
  if (entries.length > 0) {
    await store.close();
    throw new Error(`${title} is not empty: give the soak test a namespace of its own.`);
  }
  return {
    ...{ title, url, store, beat },
    [Symbol.asyncDispose]: async () => {
      await store.close();
      await remove();
    },
  };
}
