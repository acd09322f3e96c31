import { createApp, defineTask } from "../../../src/index.ts";

/** Erases its own tag from a thread. */
export const eraser = defineTask({
  name: "eraser",
  isolate: "thread",
  async run(store: string, ctx) {
    await using app = await createApp({ store, logger: false });
    return (await app.erase({ tag: ctx.tags[0] as string })).left;
  },
});
