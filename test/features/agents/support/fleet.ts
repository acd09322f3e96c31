import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type App, createApp } from "../../../../src/app/app.ts";
import { type Clock, systemClock } from "../../../../src/base/time/clock.ts";
import { type Agent, type AgentOptions, serveAgent } from "../../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../../src/store/memory/index.ts";
import { openStore } from "../../../../src/store/open-store.ts";
import type { Store } from "../../../../src/store/store.ts";
import type { RegisteredTask } from "../../../../src/task/define/task.ts";
import type { WorkerOptions } from "../../../../src/worker/worker-options.ts";
import { startEtcd } from "../../../support/etcd-server.ts";
import { WITHOUT_ETCD } from "../../../support/extent.ts";

/** A store of any kind, opened for one test. */
export interface OpenedStore extends AsyncDisposable {
  readonly store: Store;
}

/** The stores on which calls are tested. */
export const stores: readonly (readonly [name: string, open: () => Promise<OpenedStore>])[] =
  Object.entries(
    WITHOUT_ETCD
      ? { embedded: openEmbedded }
      : { memory: openMemory, embedded: openEmbedded, etcd: openEtcd },
  );

/** A store of this thread. */
export async function openMemory(): Promise<OpenedStore> {
  const store = createMemoryStorage({ clock: systemClock }).open();
  return { store, [Symbol.asyncDispose]: () => store.close() };
}

async function openEmbedded(): Promise<OpenedStore> {
  const directory = await mkdtemp(join(tmpdir(), "etask-rpc-"));
  const store = await openStore(`embedded:${directory}`);
  return {
    store,
    [Symbol.asyncDispose]: async () => {
      await store.close();
      await rm(directory, { recursive: true, force: true });
    },
  };
}

async function openEtcd(): Promise<OpenedStore> {
  const server = await startEtcd();
  const store = await openStore(server.url);
  return {
    store,
    [Symbol.asyncDispose]: async () => {
      await store.close();
      await server.stop();
    },
  };
}

/** An app with a worker, and agents beside it, on one store. */
export interface Fleet extends AsyncDisposable {
  readonly store: Store;
  readonly app: App;
  /** Starts one more agent, which is stopped with the fleet. */
  agent(options: Pick<AgentOptions, "methods"> & Partial<AgentOptions>): Promise<Agent>;
}

/** Everything shares one process here, which may be too busy to renew a short lease in time. */
const AGENT = { name: "node-1", drain: 0, leaseTtl: "1m" } as const;

/** Opens a {@link Fleet} whose worker runs so many tasks at once. */
export async function openFleet(
  tasks: readonly RegisteredTask[],
  open: () => Promise<OpenedStore> = openMemory,
  concurrency = 10,
  { clock = systemClock, ...options }: Omit<WorkerOptions, "concurrency"> & { clock?: Clock } = {},
): Promise<Fleet> {
  const opened = await open();
  const { store } = opened;
  const app = await createApp({ store, tasks, clock });
  await app.createWorker({ ...options, concurrency }).start();
  const agents: Agent[] = [];
  return {
    store,
    app,
    agent: async (options) => {
      const agent = await serveAgent({ ...AGENT, store, ...options });
      agents.push(agent);
      return agent;
    },
    [Symbol.asyncDispose]: async () => {
      await Promise.all(agents.map((agent) => agent.stop()));
      await app.close();
      await opened[Symbol.asyncDispose]();
    },
  };
}
