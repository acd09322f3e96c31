/** What a page's chat shows when the store goes back in time. */
import { expect, test } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import type { TaskContext } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { restorable } from "../../support/restorable.ts";
import type { World } from "../../support/world.ts";
import { textChunks } from "../ai/mock-model.ts";
import { type Answer, createPlainChat, serveChat } from "../ai/served-chat.ts";

const poll = <T>(read: () => T) => expect.poll(read);

async function write(ctx: TaskContext, ...chunks: readonly object[]): Promise<void> {
  for (const chunk of chunks) await ctx.stream("chat").write(chunk);
}

test("a tab starts over when the store has lost what it shows", async () => {
  const storage = createMemoryStorage();
  // A page needs real time.
  const clock = { ...systemClock, settle: async () => {} };
  const world = { storage, clock, random: systemRandom } as unknown as World;
  const { decorate, mark, back } = restorable(world);
  const [marked, end] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const words = ["Lost", "Right"];
  const answer: Answer = async (ctx) => {
    const start = [{ type: "start", messageId: "m" }, { type: "start-step" }];
    await ctx.step("kept", () => write(ctx, ...start, ...textChunks("Kept")));
    await marked.promise;
    await ctx.step("next", () => write(ctx, ...textChunks(words.shift() as string)));
    await Promise.race([end.promise, aborted(ctx.signal)]);
  };
  const setup = { store: decorate(storage.open()), createChat: createPlainChat };
  await using served = await serveChat(answer, setup);
  const tab = served.open();
  void tab.sendMessage({ text: "Hello" });
  await poll(tab.screen).toEqual(["Hello", "|Kept"]);
  mark();
  marked.resolve();
  await poll(tab.screen).toEqual(["Hello", "|KeptLost"]);
  await back();
  await poll(tab.screen).toEqual(["Hello", "|KeptRight"]);
  expect(tab.errors).toEqual([]);
  end.resolve();
});
