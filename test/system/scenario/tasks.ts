import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type AttemptAbortedError, again, defineSignal, defineTask } from "../../../src/index.ts";

/** Where a handler notes that it started, and which file lets it end. */
export interface GateInput {
  readonly log: string;
  readonly gate: string;
}

/** Runs until a file appears. Deaf to its signal, like much code in the world. */
export const gate = defineTask({
  name: "scenario.gate",
  async run({ log, gate }: GateInput, { id, attempt, fence }) {
    appendFileSync(log, `${JSON.stringify({ id, attempt, fence, pid: process.pid })}\n`);
    while (!existsSync(gate)) await sleep(10);
    return { pid: process.pid };
  },
});

/** Notes that it started and ends at once. */
export const note = defineTask({
  name: "scenario.note",
  run({ log }: { readonly log: string }, { id, attempt, fence }) {
    appendFileSync(log, `${JSON.stringify({ id, attempt, fence, pid: process.pid })}\n`);
    return { pid: process.pid };
  },
});

/** Blocks the event loop of its process until a file appears. */
export const block = defineTask({
  name: "scenario.block",
  run({ gate }: Pick<GateInput, "gate">) {
    while (!existsSync(gate)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    return { pid: process.pid };
  },
});

/** Runs until it is told to stop, and notes why. */
export const obey = defineTask({
  name: "scenario.obey",
  async run({ log }: { readonly log: string }, { id, attempt, signal }) {
    appendFileSync(log, `${JSON.stringify({ id, attempt, pid: process.pid })}\n`);
    try {
      await sleep(600_000, undefined, { signal });
    } finally {
      const { reason: told, code } = signal.reason as AttemptAbortedError;
      appendFileSync(log, `${JSON.stringify({ id, told, code })}\n`);
    }
  },
});

/** Notes that it started, and takes a while. */
export const work = defineTask({
  name: "scenario.work",
  async run({ log, ms }: { readonly log: string; readonly ms: number }, { id, attempt, fence }) {
    appendFileSync(log, `${JSON.stringify({ id, attempt, fence, pid: process.pid })}\n`);
    await sleep(ms);
  },
});

/** Ends its process, as a fault in native code or a lack of memory does. */
export const crash = defineTask({
  name: "scenario.crash",
  run: () => process.kill(process.pid, "SIGKILL"),
});

/** Notes its number. */
export const row = defineTask({
  name: "scenario.row",
  run: ({ log, row }: { readonly log: string; readonly row: number }) =>
    appendFileSync(log, `${row}\n`),
});

/** Has a task for each of so many rows, but for those that are noted already, like a query. */
export const rows = defineTask({
  name: "scenario.rows",
  queue: "flows",
  async run({ log, count, open }: { log: string; count: number; open: number }, ctx) {
    function* query() {
      const done = new Set(readFileSync(log, "utf8").split("\n"));
      for (let n = 0; n < count; n += 1) if (!done.has(String(n))) yield { log, row: n };
    }
    return (await ctx.map(row, query(), { open })).count;
  },
});

/** Asks a {@link saga} for its round. */
export const whichRound = defineSignal<void, number>("which round");

/** Notes a line after a moment. */
export const line = defineTask({
  name: "scenario.line",
  run: ({ log, text }: { readonly log: string; readonly text: string }) => noted(log, text),
});

async function noted(log: string, text: string): Promise<string> {
  await sleep(20);
  appendFileSync(log, `${text}\n`);
  return text;
}

/** Has two rounds of three steps with undos, of which one loses a race. Then it meets its fate. */
export const saga = defineTask({
  name: "scenario.saga",
  async run(input: { log: string; round: number; fate: string }, ctx) {
    const { log, round, fate } = input;
    const text = (step: string) => `${ctx.id} ${round} ${step}`;
    const undo = (done: string) => noted(log, done.replace(/\w+$/, "undo-$&"));
    if (!ctx.since("the beginning")) throw new Error("It has missed its own beginning.");
    await ctx.step("a", () => noted(log, text("a")), { undo });
    await ctx.run(line, { log, text: text("b") }, { undo });
    const loser = async () => {
      await ctx.step("c", () => noted(log, text("c")), { undo });
      ctx.progress({ round });
      await ctx.sleep("never", "1d");
    };
    await ctx.race({ loser, asked: () => ctx.waitFor(whichRound) });
    ctx.answer(whichRound, round);
    if (round === 1) return again({ ...input, round: 2 });
    if (fate === "cancelled") await ctx.sleep("until the cancel", "1d");
    if (fate === "failed") throw new Error("Its fate.");
    return ctx.step("d", () => noted(log, text("d")));
  },
});

/** All tasks of the scenarios. */
export const tasks = [gate, note, block, obey, work, crash, row, rows, line, saga];
