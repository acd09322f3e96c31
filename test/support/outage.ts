import { expect, vi } from "vitest";
import { createApp, defineTask } from "../../src/index.ts";
import { rpcTask, serveAgent } from "../../src/kinds/rpc/index.ts";
import { RECLAIMED_RANGE } from "../../src/task/keys/keyspace.ts";
import { HANG_MS } from "./hang.ts";
import type { TcpProxy } from "./tcp-proxy.ts";

const LEASE_MS = 15_000;
const WAIT = { timeout: HANG_MS, interval: 100 };

/** Takes a store away, and brings it back. */
interface Outage {
  begin(): unknown;
  end(): unknown;
}

/** An outage in which the server runs on, so that its leases expire. */
export function cutOff(proxy: TcpProxy): Outage {
  return {
    begin: () => {
      proxy.mode = "blackhole";
      proxy.silence();
    },
    end: () => {
      proxy.mode = "pass";
      proxy.reset();
    },
  };
}

/** The passing of a lease is the subject here, so there is no event to wait for. */
function outlastLease(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, LEASE_MS + 3_000));
}

/** Checks that a handler and two methods with `atMostOnce` run through an outage, and succeed. */
export async function expectToSurvive(store: string, outage: Outage): Promise<void> {
  const end = Promise.withResolvers<string>();
  const signals: AbortSignal[] = [];
  const work = (_: unknown, { signal }: { readonly signal: AbortSignal }) => {
    signals.push(signal);
    return end.promise;
  };
  const once = { atMostOnce: true, limit: { running: 1 } } as const;
  const tasks = [
    defineTask({ name: "handler", ...once, run: work }),
    rpcTask({ name: "named", ...once, agent: "node", method: "work" }),
    rpcTask({ name: "labelled", ...once, agent: { labels: {} }, method: "work" }),
  ];
  const options = { leaseTtl: LEASE_MS, drain: 0, idle: false } as const;
  await using _agent = await serveAgent({
    ...{ store, name: "node", address: "127.0.0.1:0", methods: { work }, callerGrace: "2s" },
    ...options,
  });
  await using rescuer = await createApp({ store, tasks, logger: false });
  await rescuer.createWorker({ ...options, queues: ["other"] }).start();
  await using app = await createApp({ store, tasks, logger: false });
  const worker = app.createWorker({ ...options, concurrency: 3 });
  await worker.start();
  const { id } = worker;
  const handles = await Promise.all(tasks.map(({ name }) => app.tasks.enqueue(name, {})));
  await vi.waitUntil(() => signals.length === 3, WAIT);

  await outage.begin();
  await outlastLease();
  await outage.end();
  await vi.waitUntil(() => worker.id !== id, WAIT);
  await outlastLease();

  expect(signals.map(({ reason }) => reason)).toEqual([undefined, undefined, undefined]);
  end.resolve("done");
  expect(await Promise.all(handles.map((each) => each.result()))).toEqual(Array(3).fill("done"));
  await vi.waitUntil(
    async () => (await app.store.range(RECLAIMED_RANGE)).entries.length === 0,
    WAIT,
  );
}
