/** A PostgreSQL store with the processes of an application, for the tests of the matrix. */
import type pg from "pg";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { type App, createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { connect } from "../../stores/postgres/support.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn } from "../../support/postgres-harness.ts";

/** Bounds each wait of a test that fails. */
export const SOON = { timeout: HANG_MS, interval: 150 };
/** The queue of workflows and canvases. It is served from the start. */
export const FLOWS = "flows";

export interface Shop extends AsyncDisposable {
  readonly store: string;
  /** The app that lists the tasks. */
  readonly app: App;
  /** An app that lists none of them, or only their declarations. */
  readonly producer: App;
  readonly client: pg.Client;
  /** The warnings in logs, on stderr and in the answers of HTTP. */
  readonly said: string[];
  sql(text: string, ...values: unknown[]): Promise<Record<string, unknown>[]>;
  /** Calls `work` in a transaction, and commits. */
  commit<T>(work: (tx: pg.Client) => Promise<T>): Promise<T>;
  /** Calls an operation of the HTTP API of an app. */
  http(app: App, operation: string, body: object): Promise<Record<string, unknown>>;
  /** Starts a workflow with this handler. */
  flow(run: (ctx: TaskContext) => unknown, queue?: string): ReturnType<App["tasks"]["enqueue"]>;
  /** Starts a worker for all other queues. */
  work(): Promise<void>;
}

const ALWAYS_IDLE = { cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" } as const;

/** Opens a new store. Its first worker runs workflows and carries out requests, but no task. */
export async function openShop(
  database: string,
  tasks: readonly RegisteredTask[],
  declared: readonly RegisteredTask[] = [],
): Promise<Shop> {
  const store = newStoreIn(database);
  const said: string[] = [];
  // On a slow machine, the Beat gets to report the tasks that fail on purpose.
  const warn = (text: string, { event }: Readonly<Record<string, unknown>>) => {
    if (event !== "etask:beat:finding") said.push(text);
  };
  const logger = { warn };
  const handlers: ((ctx: TaskContext) => unknown)[] = [];
  const run = (index: number, ctx: TaskContext) => handlers[index]?.(ctx);
  const flow = defineTask({ name: "flow", queue: FLOWS, run });
  const producer = await createApp({ store, tasks: declared, logger });
  const app = await createApp({ store, tasks: [...tasks, flow], logger });
  const start = (queues: string[]) =>
    app
      .createWorker({ queues, concurrency: 100, drain: 0, awake: "1m", idle: ALWAYS_IDLE })
      .start();
  await start([FLOWS]);
  const client = await connect(store);
  const schema = /schema=(\w+)/.exec(store)?.[1];
  return {
    ...{ store, app, producer, client, said },
    sql: async (text, ...values) =>
      (await client.query(text.replaceAll("etask.", `${schema}.`), values)).rows,
    commit: async (work) => {
      await client.query("begin");
      return work(client).finally(() => client.query("commit"));
    },
    http: async (server, operation, body) => {
      const request = new Request(`http://localhost/api/${operation}`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body),
      });
      const response = await createDashboard(server, { authorize: () => "all" }).fetch(request);
      const answer = (await response.json()) as Record<string, unknown>;
      if (!response.ok) throw new Error(JSON.stringify(answer));
      if (answer.warning) said.push(String(answer.warning));
      return answer;
    },
    flow: (handler, queue = FLOWS) =>
      app.tasks.enqueue("flow", handlers.push(handler) - 1, { queue }),
    work: async () => void (await start(["default", "other"])),
    [Symbol.asyncDispose]: async () => {
      await Promise.all([client.end(), producer.close(), app.close()]);
    },
  };
}
