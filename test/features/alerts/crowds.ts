/** An app with alerts, in which one problem can stand beside a crowd of other tasks. */
import { type AlertPost, defineTask, type Store } from "../../../src/index.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import type { World } from "../../support/world.ts";
import { Traffic, TrafficStore } from "../../system/cost/traffic.ts";

/** The numbers from 0. */
export function numbers(length: number): number[] {
  return Array.from({ length }, (_, n) => n);
}

/** Throws an error with this code. */
export function failWith(code: string): never {
  throw Object.assign(new Error("no"), { code });
}

/** Retries without end, at this distance. */
export function every(delay: `${number}${"s" | "m" | "h"}`) {
  return { attempts: 1_000, backoff: "constant", delay } as const;
}

/** A workflow whose only step has this name. */
export function orderWith(step: string) {
  return defineTask({
    name: "order",
    async run(_: number, ctx) {
      await ctx.step(step, () => {});
      await ctx.sleep("wait", "20s");
    },
  });
}

/** The alerts have a process of their own, so that workers can come and go. */
export async function openCrowd(world: World, tasks: readonly RegisteredTask[], slots = 100) {
  const posts: { readonly at: number; readonly text: string }[] = [];
  const send = ({ text }: AlertPost) => void posts.push({ at: world.clock.now(), text });
  const traffic = new Traffic();
  const startPoster = async () => {
    const decorate = (store: Store) => new TrafficStore(store, traffic);
    const poster = await world.app([], { alerts: { send }, decorate });
    poster.createBeat().start();
    return poster;
  };
  const startWorker = async (own: readonly RegisteredTask[]) => {
    const app = await world.app(own, { beat: false });
    const worker = app.createWorker({ concurrency: slots, idle: false, awake: 0 });
    await world.drive(worker.start());
    return { app, worker };
  };
  const lines = (pattern: RegExp) =>
    posts.flatMap(({ text }) => text.split("\n")).filter((line) => pattern.test(line));
  /** The seconds until a post has such a line; infinite if that takes more than `most`. */
  const secondsUntil = async (pattern: RegExp, most: number) => {
    for (let seconds = 0; seconds <= most; seconds += 2) {
      if (lines(pattern).length > 0) return seconds;
      await world.clock.advance(2_000);
    }
    return Number.POSITIVE_INFINITY;
  };
  const poster = await startPoster();
  const tools = { posts, traffic, lines, secondsUntil, startPoster, startWorker };
  return { ...(await startWorker(tasks)), poster, ...tools };
}
