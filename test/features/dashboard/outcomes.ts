/** Tasks whose enqueue or cancel has another outcome than the one that was asked for. */
import { defineTask } from "../../../src/task/define/task.ts";

/** One task for each user. Its key function throws for an input without a user. */
export function defineSync() {
  return defineTask<{ user: { id: string } }>({
    name: "sync",
    unique: ({ user }) => user.id,
    run: () => {},
  });
}

/** A task whose handler ignores a cancel. It returns when this is disposed of. */
export function defineDeaf() {
  const end = Promise.withResolvers<void>();
  const started = new Map<string, ReturnType<typeof Promise.withResolvers<void>>>();
  const task = defineTask<string>({
    name: "deaf",
    run: (id) => {
      started.get(id)?.resolve();
      return end.promise;
    },
  });
  return {
    task,
    /** Enqueues one, and waits until its handler runs. */
    async start(id: string) {
      const running = Promise.withResolvers<void>();
      started.set(id, running);
      const handle = await task.delay(id, { id });
      await running.promise;
      return handle;
    },
    [Symbol.dispose]: () => end.resolve(),
  };
}
