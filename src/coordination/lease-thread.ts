/**
 * The entry point of the worker thread that renews leases, so that they survive while user code
 * blocks the main thread's event loop. `lease-thread-link.ts` starts it.
 *
 * The thread opens its own connection to the store and reports "ready" (at the end of this file).
 * The main thread then sends one message channel for each lease, which `serve` handles, and finally
 * "stop", upon which the thread closes its store and ends.
 */

import { parentPort, workerData } from "node:worker_threads";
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
const stopped = Promise.withResolvers<void>();
parent.on("message", (message: LeaseThreadMessage) => {
  if (message === "stop") stopped.resolve();
  else void serve(message);
});

/**
 * Serves one lease. It waits for the `keep` message that names the lease, renews the lease until it
 * is stopped or gone, and then closes the channel. Meanwhile it reports a blocked main thread if it
 * has a `blockedKey`, and performs the last writes of an exiting process in order. `board` is the
 * shared memory in which the times of the renewals are recorded.
 */
async function serve({ port, board, pgDefaults }: LeaseChannel): Promise<void> {
  if (pgDefaults) setPgDefaults(pgDefaults);
  const send = (answer: LeaseAnswer) => port.postMessage(answer);
  const ending = new AbortController();
  const leaseToKeep = Promise.withResolvers<
    { keep: Lease; blockedKey: string | undefined } | undefined
  >();
  let pong = Promise.withResolvers<void>();
  let writing = Promise.resolve();
  port.on("message", (message: LeaseMessage) => {
    if ("keep" in message) leaseToKeep.resolve(message);
    else if ("pong" in message) pong.resolve();
    else if ("write" in message) {
      writing = writing.then(() => write(message.write, new Int32Array(message.written)));
    } else {
      ending.abort();
      leaseToKeep.resolve(undefined);
    }
  });
  const ping = () => {
    pong = Promise.withResolvers();
    send("ping");
    return pong.promise;
  };
  const gone = (isStoreUnusable: boolean) => {
    if (isStoreUnusable) report("unusable");
    send("gone");
  };
  const { keep: lease, blockedKey: key } = (await leaseToKeep.promise) ?? {};
  if (lease) {
    const { signal } = ending;
    const reporting = key && reportBlockedLoop({ store, lease, ...runtime }, key, ping, signal);
    await renewLease(store, lease, new LeaseBoard(board), runtime, signal, gone);
    ending.abort();
    await reporting;
  }
  port.close();
}

/**
 * Performs a write for the exiting main thread, which is blocked in `Atomics.wait` on `written`,
 * and wakes that thread whether the write has succeeded or failed.
 */
async function write(last: LastWrite, written: Int32Array): Promise<void> {
  await ("revoke" in last ? store.revoke(last.revoke.id) : store.commit([last])).catch(() => {});
  Atomics.store(written, 0, 1);
  Atomics.notify(written, 0);
}

if (pgDefaults) setPgDefaults(pgDefaults);
const config = sent && { url, location: receiveLocation(sent, systemClock) };
// The main thread's copy of the store does the maintenance, so this one need not (`tend`).
const store = await openStore(config ?? url, { inline: true, tend: false });
report("ready");
await stopped.promise;
await store.close();
parent.close();
