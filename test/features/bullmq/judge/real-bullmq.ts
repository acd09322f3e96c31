import { afterAll, beforeAll } from "vitest";
import { ensurePeers, importPeer } from "../../../../bench/peers/packages/import-peer.ts";
import { startRedis } from "../../../../bench/peers/servers/redis.ts";
import type { Stage } from "./player.ts";
import type { Library } from "./processor.ts";
import type { Version } from "./programs.ts";

export const VERSIONS: readonly Version[] = [5, 6];
export const PACKAGES = { 5: "bullmq5", 6: "bullmq" } as const;

export interface RealBullMq extends Stage, AsyncDisposable {
  readonly version: Version;
}

export async function importBullMq(version: Version): Promise<Library> {
  await ensurePeers();
  return (await importPeer(PACKAGES[version])) as Library;
}

/** BullMQ itself on a Redis of its own. */
export async function startBullMq(version: Version = 6): Promise<RealBullMq> {
  const library = await importBullMq(version);
  const redis = await startRedis("none");
  return {
    version,
    library,
    options: { connection: redis.connection },
    // Otherwise it may miss the first events, even after `waitUntilReady`.
    eventOptions: { lastEventId: "0-0" },
    [Symbol.asyncDispose]: () => redis[Symbol.asyncDispose](),
  };
}

/** One BullMQ for all tests of the file, or of the `describe`. */
export function bullMqForSuite(version: Version): () => RealBullMq {
  let bullMq: RealBullMq;
  beforeAll(async () => {
    bullMq = await startBullMq(version);
  });
  afterAll(() => bullMq?.[Symbol.asyncDispose]());
  return () => bullMq;
}
