import { vi } from "vitest";
import { type App, type AppOptions, createApp } from "../../../src/app/app.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type AgentCall, type AgentOptions, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { agentKey, isHeartbeatKey, workerKey } from "../../../src/task/keys/keyspace.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { HANG_MS } from "../../support/hang.ts";
import { STEADY_BEAT } from "../../support/leases.ts";
import { TroubledStore } from "../../support/troubled-store.ts";

export const WAIT = { timeout: HANG_MS } as const;

/** Waits until `holds` does. */
export async function until(holds: () => unknown): Promise<void> {
  await vi.waitUntil(holds, { timeout: HANG_MS, interval: 5 });
}

/** A call of the method `work`, which runs until the test ends it or it is told to stop. */
export interface Work {
  readonly node: string;
  readonly input: unknown;
  readonly call: AgentCall;
  readonly end: PromiseWithResolvers<unknown>;
}

/** Workers and agents in this process, each with its own connection to one store. */
export async function openCluster(tasks: readonly RegisteredTask[], shared: AppOptions = {}) {
  const storage = createMemoryStorage({ clock: systemClock });
  const app: App = await createApp({
    store: storage.open(),
    tasks,
    beat: STEADY_BEAT,
    logger: false,
    ...shared,
  });
  app.createBeat().start();
  const connections: TroubledStore[] = [];
  const connect = () => connections[connections.push(new TroubledStore(storage.open())) - 1];
  const stops: (() => Promise<unknown>)[] = [];
  const works: Work[] = [];

  const startWorker = async (options: WorkerOptions = {}, ofApp = shared) => {
    const store = connect() as TroubledStore;
    const own = await createApp({ store, tasks, beat: false, logger: false, ...ofApp });
    const worker = own.createWorker({ drain: 0, idle: false, ...options });
    await worker.start();
    // delay() goes to the app that was opened last, which must outlive the worker.
    const producer = await createApp({ store: app.store, tasks, logger: false, ...shared });
    stops.push(() => Promise.all([own.close(), producer.close()]));
    /** Cuts it off and ends its lease, which is all that others see of a crash. */
    const kill = async () => {
      store.away = true;
      const entry = await app.store.get(workerKey(worker.id as string));
      await app.store.revoke(entry?.lease ?? "");
    };
    return { store, stop: () => worker.stop(), kill };
  };

  const startAgent = async (name: string, options: Partial<AgentOptions> = {}) => {
    const store = connect() as TroubledStore;
    const work = (input: unknown, call: AgentCall) => {
      const end = Promise.withResolvers<unknown>();
      works.push({ node: name, input, call, end });
      const isDeaf = (input as { deaf?: boolean } | undefined)?.deaf;
      call.signal.addEventListener("abort", () => isDeaf || end.reject(call.signal.reason));
      return end.promise;
    };
    const given = { store, name, methods: { work }, drain: 0, leaseTtl: "1m" } as const;
    const agent = await serveAgent({ ...given, idle: false, ...options });
    stops.push(() => agent.stop());
    const kill = async () => {
      store.away = true;
      await app.store.revoke((await app.store.get(agentKey(name)))?.lease ?? "");
    };
    return { agent, store, stop: () => agent.stop(), kill };
  };

  return {
    app,
    storage,
    works,
    startWorker,
    startAgent,
    /** The call with this number, once it has begun. */
    begun: async (count: number) => {
      await until(() => works.length >= count);
      return works[count - 1] as Work;
    },
    keys: async (prefix: string) => {
      const { entries } = await app.store.range(prefixRange(prefix));
      return entries.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
    },
    /** Waits until `why` gives this reason for a task, and returns it. */
    reason: async (id: string, code: string) => {
      const find = async () => (await app.tasks.why(id)).reasons.find((each) => each.code === code);
      return vi.waitUntil(find, { timeout: HANG_MS, interval: 10 });
    },
    [Symbol.asyncDispose]: async () => {
      for (const store of connections) store.away = false;
      for (const { end } of works) end.resolve(undefined);
      await Promise.all(stops.map((stop) => stop()));
      await app.close();
    },
  };
}
