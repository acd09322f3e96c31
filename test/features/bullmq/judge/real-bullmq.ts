import { ensurePeers, importPeer } from "../../../../bench/peers/packages/import-peer.ts";
import { startRedis } from "../../../../bench/peers/servers/redis.ts";
import type { Stage } from "./player.ts";
import type { Library } from "./processor.ts";

/** BullMQ itself on a Redis of its own. */
export async function startBullMq(): Promise<Stage & AsyncDisposable> {
  await ensurePeers();
  const library = (await importPeer("bullmq")) as Library;
  const redis = await startRedis("none");
  return {
    library,
    options: { connection: redis.connection },
    // Otherwise it may miss the first events, even after `waitUntilReady`.
    eventOptions: { lastEventId: "0-0" },
    [Symbol.asyncDispose]: () => redis[Symbol.asyncDispose](),
  };
}
