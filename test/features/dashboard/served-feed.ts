import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type App, createApp } from "../../../src/app/app.ts";
import { createTaskFeed, type TaskFeed } from "../../../src/dashboard/index.ts";
import type { AppOptions, Clock } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { type Call, defineHeldTask } from "../../support/tasks.ts";

export const SECRET = "s".repeat(32);

export interface Fed extends AsyncDisposable {
  readonly app: App;
  readonly feed: TaskFeed;
  readonly calls: readonly Call<void>[];
  readonly url: string;
  /** How many pages are connected. */
  connections(): number;
  /** Ends all connections, as a proxy does that is started again. */
  cut(): void;
}

/** Serves the feed of an app that has the task "held". `clock` is that of the tokens. */
export async function serveFeed(options: Partial<AppOptions> = {}, clock?: Clock): Promise<Fed> {
  const { task, calls } = defineHeldTask("held");
  const store = createMemoryStorage().open();
  const app = await createApp({
    store,
    logger: false,
    ...options,
    tasks: [task, ...Object.values(options.tasks ?? [])],
  });
  const feed = createTaskFeed(app, { secret: SECRET, ...(clock && { clock }) });
  let open = 0;
  const server = createServer((request, response) => {
    open += 1;
    response.once("close", () => {
      open -= 1;
    });
    void feed.node(request, response);
  }).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  return {
    ...{ app, feed, calls },
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/progress`,
    connections: () => open,
    cut: () => server.closeAllConnections(),
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      server.close();
      await app.close();
    },
  };
}
