/**
 * The thread that `lease-thread-link.ts` starts: it opens the store again, reports that it is
 * ready, renews a lease for each channel that it is given, and ends when told to.
 */

import { parentPort, workerData } from "node:worker_threads";
import { createDeferred } from "../base/async/deferred.ts";
import { systemClock } from "../base/time/clock.ts";
import { systemRandom } from "../base/values/random.ts";
import { openStore } from "../store/open-store.ts";
import { receiveLocation, setPgDefaults } from "../store/postgres/thread-credentials.ts";
import type { Lease } from "../store/store.ts";
import { reportBlockedLoop } from "./blocked-loop.ts";
import { LeaseBoard, renewLease } from "./lease-keeper.ts";
import type {
  LastWrite,
  LeaseAnswer,
  LeaseChannel,
  LeaseMessage,
  LeaseThreadAnswer,
  LeaseThreadData,
  LeaseThreadMessage,
} from "./lease-thread-link.ts";

const parent = parentPort;
if (!parent) throw new Error("lease-thread.ts must be run as a worker thread.");
const { url, sent, pgDefaults } = workerData as LeaseThreadData;
const runtime = { clock: systemClock, random: systemRandom };
const report = (answer: LeaseThreadAnswer) => parent.postMessage(answer);
const stopped = createDeferred<void>();
parent.on("message", (message: LeaseThreadMessage) => {
  if (message === "stop") stopped.resolve();
  else void serve(message);
});

/** Renews the lease of one channel until it is stopped or gone, and then closes the channel. */
async function serve({ port, board, pgDefaults }: LeaseChannel): Promise<void> {
  if (pgDefaults) setPgDefaults(pgDefaults);
  const send = (answer: LeaseAnswer) => port.postMessage(answer);
  const ending = new AbortController();
  const given = createDeferred<{ keep: Lease; blockedKey: string | undefined } | undefined>();
  let pong = createDeferred<void>();
  let writing = Promise.resolve();
  port.on("message", (message: LeaseMessage) => {
    if ("keep" in message) given.resolve(message);
    else if ("pong" in message) pong.resolve();
    else if ("write" in message) {
      writing = writing.then(() => write(message.write, new Int32Array(message.written)));
    } else {
      ending.abort();
      given.resolve(undefined);
    }
  });
  const ping = () => {
    pong = createDeferred();
    send("ping");
    return pong.promise;
  };
  const gone = (isStoreUnusable: boolean) => {
    if (isStoreUnusable) report("unusable");
    send("gone");
  };
  const { keep: lease, blockedKey: key } = (await given.promise) ?? {};
  if (lease) {
    const { signal } = ending;
    const reporting = key && reportBlockedLoop({ store, lease, ...runtime }, key, ping, signal);
    await renewLease(store, lease, new LeaseBoard(board), runtime, signal, gone);
    ending.abort();
    await reporting;
  }
  port.close();
}

/** The caller is blocked until the write has landed or failed. */
async function write(last: LastWrite, written: Int32Array): Promise<void> {
  await ("revoke" in last ? store.revoke(last.revoke.id) : store.commit([last])).catch(() => {});
  Atomics.store(written, 0, 1);
  Atomics.notify(written, 0);
}

if (pgDefaults) setPgDefaults(pgDefaults);
const config = sent && { url, location: receiveLocation(sent, systemClock) };
// The main thread has the store open as well, and maintains it.
const store = await openStore(config ?? url, { inline: true, tend: false });
report("ready");
await stopped.promise;
await store.close();
parent.close();
