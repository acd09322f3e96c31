/** The tasks of the tests of isolated execution, one for each kind of runner. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { parentPort, threadId } from "node:worker_threads";
import { z } from "zod";
import { CommandFailedError } from "../../../src/kinds/command/command-errors.ts";
import { collected } from "../../../src/task/define/collected.ts";
import type { HttpContextFields, TaskContext } from "../../../src/task/define/context.ts";
import type { IsolateKind } from "../../../src/task/define/isolate.ts";
import { again, retryAt, snooze } from "../../../src/task/define/outcome.ts";
import { BaseTask, defineTask } from "../../../src/task/define/task.ts";

/** What the handler is to do. */
export interface Act {
  readonly act: keyof typeof acts;
  readonly text?: string;
  readonly number?: number;
}

/** Where a handler ran. */
export interface Location {
  readonly pid: number;
  readonly thread: number;
}

/** An error of a class that only this module knows. */
class DiskGoneError extends Error {
  readonly code = "DISK_GONE";
}

const location = (): Location => ({ pid: process.pid, thread: threadId });

const acts = {
  where: () => location(),
  echo: ({ text }: Act) => text,
  date: () => ({ at: new Date(0) }),
  throttled: ({ number = 0, text }: Act, ctx: TaskContext) => {
    ctx.setCost(1);
    ctx.setCost(number, { limit: "llm" });
    throw Object.assign(new Error("429"), { retryAfterMs: 3_600_000, pausesLimit: text });
  },
  nothing: () => undefined,
  programFails: () => {
    throw new CommandFailedError("a.sh failed", { exitCode: 73, final: true });
  },
  map: () => new Map(),
  instance: (_act: Act, ctx: TaskContext) => {
    ctx.progress(0 / 0);
    ctx.advance(0 / 0);
    return new (class Saved {
      readonly rows = 1n;
    })();
  },
  numbers: async ({ number }: Act, ctx: TaskContext) => {
    if (number === undefined) return again({ act: "numbers", number: Number.NaN });
    ctx.progress(1, [number, 1 / 0]);
    await ctx.stream("numbers").write([number, 1 / 0]);
    return [number, 1 / 0];
  },
  getter: () =>
    new (class User {
      readonly status = "blocked";
      get isBlocked() {
        return this.status === "blocked";
      }
    })(),
  context: (_act: Act, ctx: TaskContext) => {
    const { id, name, queue, priority, headers, attempt, fence } = ctx;
    return { id, name, queue, priority, headers, attempt, fence };
  },
  key: (act: Act, ctx: TaskContext) => {
    Object.assign(act, { text: "changed" });
    return ctx.idempotencyKey;
  },
  tick: (_act: Act, ctx: TaskContext) => {
    ctx.tick?.setTime(0);
    return { schedule: ctx.schedule, tickMs: ctx.tick?.getTime() };
  },
  keyed: (_act: Act, ctx: TaskContext & HttpContextFields) => ctx.isKeyed,
  store: (_act: Act, ctx: TaskContext) => ctx.store,
  sleep: (_act: Act, ctx: TaskContext) => ctx.sleep("a while", "1s"),
  report: async (_act: Act, ctx: TaskContext) => {
    for (let percent = 0; percent < 50; percent += 1) ctx.progress(percent, { percent });
    ctx.advance(1);
    for (let line = 0; line < 100; line += 1) ctx.log(`line ${line}`);
    return "said";
  },
  flood: (_act: Act, ctx: TaskContext) => {
    for (let line = 0; line < 200_000; line += 1) ctx.log(`line ${line} ${"x".repeat(100)}`);
  },
  badProgress: (_act: Act, ctx: TaskContext) => ctx.progress("5" as never),
  spin: (_act: Act, ctx: TaskContext) => {
    for (;;) ctx.progress(50, location());
  },
  obey: async (_act: Act, { signal, progress }: TaskContext) => {
    progress(1, location());
    await sleep(600_000, undefined, { signal }).catch(() => {
      throw signal.reason;
    });
  },
  deaf: async (_act: Act, ctx: TaskContext) => {
    ctx.progress(1, location());
    await sleep(600_000);
  },
  hog: () => {
    const held: unknown[] = [];
    // Large ones: many small ones would keep the collector busy for seconds before the end.
    for (;;) held.push(new Array(500_000).fill(Math.random()));
  },
  buffers: async () => {
    const held: Buffer[] = [];
    for (;;) {
      held.push(Buffer.alloc(8 * 1_048_576, 1));
      await sleep(5);
    }
  },
  exit: ({ number = 0 }: Act) => process.exit(number),
  abort: () => process.abort(),
  reject: async () => {
    Promise.reject(new DiskGoneError("nobody listens"));
    await sleep(600_000);
  },
  late: () => {
    setTimeout(() => {
      throw new Error("after the end");
    }, 20);
    return location();
  },
  fail: ({ text = "" }: Act) => {
    throw new DiskGoneError(text, { cause: new TypeError("inner") });
  },
  final: () => {
    throw Object.assign(new Error("for good"), { final: true, noAlert: true });
  },
  chatter: async (_act: Act, ctx: TaskContext) => {
    const channel = parentPort ?? process;
    const heard: unknown[] = [];
    channel.removeAllListeners("message");
    channel.on("message", (message) => heard.push(message));
    const forged = { kind: "returned", result: { kind: "nothing" }, usedBytes: 0 };
    for (const message of ["ready", null, { "watch:import": [] }, { kind: "crashed" }, forged]) {
      if (parentPort) parentPort.postMessage(message);
      else await new Promise((resolve) => process.send?.(message, resolve));
    }
    ctx.progress(1, location());
    await once(ctx.signal, "abort");
    if (parentPort) parentPort.close();
    else process.disconnect?.();
    return { heard, location: location() };
  },
  snooze: (_act: Act, { id }: TaskContext) => (seen(id) ? location() : snooze("10ms", "the disk")),
  again: (_act: Act, { attempt }: TaskContext) =>
    attempt < 2 ? retryAt(0, "not yet") : { attempt },
  child: async (_act: Act, ctx: TaskContext) => {
    const { pid } = spawn(process.execPath, ["-e", "setInterval(() => {}, 1e6)"]);
    ctx.progress(1, { ...location(), child: pid });
    for (;;);
  },
} satisfies Record<string, (act: Act, ctx: TaskContext) => unknown>;

const ids = new Set<string>();
function seen(id: string): boolean {
  const before = ids.has(id);
  ids.add(id);
  return before;
}

function defineActor(isolate: IsolateKind) {
  return defineTask<Act>({
    name: `isolation.${isolate}`,
    isolate: { kind: isolate, memory: "192MiB" },
    retry: { attempts: 2, backoff: "immediate", noRetry: [DiskGoneError] },
    run: (input, ctx) => acts[input.act](input, ctx) as Promise<never>,
  });
}

/** Runs in the worker itself. */
export const inline = defineActor("inline");

/** Run in a thread and in a process. */
export const inThread = defineActor("thread");
export const inProcess = defineActor("process");

/** Both, by the kind of their runner. */
export const actors = [
  ["thread", inThread],
  ["process", inProcess],
] as const;

/** Asks its `retryIf`, which knows its own classes. */
export const picky = defineTask({
  name: "isolation.picky",
  isolate: "thread",
  retry: {
    attempts: 3,
    backoff: "immediate",
    retryIf: (error) => error instanceof DiskGoneError,
  },
  run: (_input: undefined, { attempt }) => {
    throw attempt < 2 ? new DiskGoneError("try again") : new Error("no more");
  },
});

/** Derived: other input, around the base, with its own errors. */
export const derived = defineTask({
  name: "isolation.base",
  isolate: "process",
  run: ({ text }: { text: string }) => {
    if (text === "") throw new Error("empty");
    return text.toUpperCase();
  },
}).derive({
  name: "isolation.derived",
  input: z.object({ words: z.array(z.string()).transform((words) => words.join(" ")) }),
  run: async (base, { words }, ctx) => `${await base({ text: words }, ctx)} in ${process.pid}`,
  mapError: (error) => new DiskGoneError(`mapped: ${(error as Error).message}`),
});

export const joined = collected(
  { name: "isolation.joined", isolate: "thread", input: z.string().transform(Number) },
  { key: () => "all", wait: "1h", size: 2 },
  (numbers) => ({ numbers, isInRunner: parentPort !== null }),
);

class Shout extends BaseTask<{ text: string }, string> {
  readonly name = "isolation.class";
  override readonly isolate = "thread" as const;
  override run({ text }: { text: string }) {
    return `${text.toUpperCase()} in thread ${threadId}`;
  }
}

/** Of a class. */
export const shout = new Shout();
