import { type App, createApp } from "../../../../src/app/app.ts";
import type { RegisteredTask } from "../../../../src/task/define/task.ts";

/** A store with a URL, as processes of their own need it, and an app with a worker on it. */
export interface Bundle extends AsyncDisposable {
  readonly url: string;
  readonly app: App;
}

/** Opens a {@link Bundle}, with which the store is closed. */
export async function openBundle(
  opened: AsyncDisposable & { readonly url: string },
  tasks: readonly RegisteredTask[],
): Promise<Bundle> {
  const { url } = opened;
  const app = await createApp({ store: url, tasks });
  await app.createWorker({ concurrency: 10 }).start();
  return {
    url,
    app,
    [Symbol.asyncDispose]: async () => {
      await app.close();
      await opened[Symbol.asyncDispose]();
    },
  };
}
