/**
 * A post waits for its time in a workflow. Each edit replaces that workflow, which gives its slot
 * back first, so only the last text is published, and only once.
 *
 *   node examples/social.ts
 */
import { createApp, defineTask } from "etask";

interface Post {
  readonly id: string;
  readonly text: string;
  readonly wait: "1h" | "100ms";
}

const slots = new Set<string>();
const published: string[] = [];
let onReserved = () => {};

const publish = defineTask({
  name: "post.publish",
  unique: { key: ({ id }: Post) => id, replace: true },
  async run({ text, wait }: Post, ctx) {
    const reserve = () => {
      slots.add(text);
      onReserved();
    };
    await ctx.step("reserve", reserve, { undo: () => void slots.delete(text) });
    await ctx.sleep("until its time", wait);
    await ctx.step("publish", () => void published.push(text));
  },
});

await using app = await createApp({ tasks: [publish] });
await using worker = app.createWorker();
await worker.start();

const reserved = new Promise<void>((resolve) => {
  onReserved = resolve;
});
const first = await publish.delay({ id: "post-7", text: "Helo", wait: "1h" });
await reserved;
await publish.delay({ id: "post-7", text: "Hello", wait: "1h" });
const last = await publish.delay({ id: "post-7", text: "Hello, world", wait: "100ms" });
await last.result({ timeout: "1m" });

console.log(`the first version is ${(await app.tasks.get(first.id))?.state}`);
console.log(`published: ${published.join(" | ")}; slots in use: ${slots.size}`);
