/**
 * `npm run bench -- store [--url URL --tasks N --rounds N --in-flight 100,1000]`: how fast a store
 * does what etask asks of it for a task, without the queue around it.
 *
 * The operations are recorded from etask itself (`peers/contenders/raw/mix.ts`). Each part is a
 * commit of its own, so many at once as `--in-flight` says, while a watch follows what is ready, as
 * in a worker. Figures are medians of the rounds. CPU is that of this process, its main thread
 * apart, because that one also runs handlers; "written" is what was handed to the system to write.
 * Both need Linux.
 */
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openStore, type Store } from "etask";
import { readOptions } from "../test/support/program-options.ts";
import {
  foundation,
  ID_LENGTH,
  type PartTemplate,
  partOf,
  recordMix,
} from "./peers/contenders/raw/mix.ts";

type Figures = Readonly<Record<string, number>>;

const PAYLOAD_BYTES = 100;
const SAMPLES = 300;

const { values, number } = readOptions(import.meta.url, {
  url: { type: "string" },
  tasks: { type: "string", default: "20000" },
  rounds: { type: "string", default: "3" },
  "in-flight": { type: "string", default: "100,1000" },
});
const tasks = number("tasks", 1, 1_000_000);
const mix = await recordMix({ payload: "x".repeat(PAYLOAD_BYTES) });
const widths = values["in-flight"].split(",").map(Number);
const all: Figures[] = [];
// Compiled code is what counts, and it takes a while until all of it is.
await runRound(-1);
for (let round = 0; round < number("rounds", 1, 100); round += 1) all.push(await runRound(round));
for (const name of Object.keys(all[0] ?? {})) {
  const sorted = all.map((figures) => figures[name] ?? Number.NaN).sort((a, b) => a - b);
  const shown = (value = Number.NaN) =>
    value >= 100 ? Math.round(value).toLocaleString("en-US") : value.toFixed(2);
  const [low, median, high] = [0, sorted.length >> 1, sorted.length - 1].map((at) =>
    shown(sorted[at]).padStart(8),
  );
  console.log(`${name.padEnd(48)} ${median}  (${low} – ${high})`);
}

async function runRound(round: number): Promise<Figures> {
  const directory = await mkdtemp(join(tmpdir(), "etask-bench-store-"));
  const url = values.url ?? `embedded:${directory}/store`;
  try {
    await using store = await openStore(url);
    await using other = await openStore(url);
    const figures = await latencies(store, other, `${round + 1}l`);
    for (const width of widths)
      Object.assign(figures, await rates(store, width, `${round + 1}r${width}x`));
    return figures;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** One commit after the other, and how soon another opened store sees each. */
async function latencies(
  store: Store,
  other: Store,
  name: string,
): Promise<Record<string, number>> {
  const commits: number[] = [];
  const notices: number[] = [];
  await store.commit([partOf(foundation(mix), "", 0)]);
  const { revision } = await store.range({ start: " ", end: "!" }, { limit: 1 });
  const range = { start: mix.readyPrefix, end: `${mix.readyPrefix}\x7f` };
  const ended = new AbortController();
  const watching = other.watch(range, { after: revision, signal: ended.signal });
  const batches = watching[Symbol.asyncIterator]();
  let seen = batches.next();
  for (let sample = 0; sample < SAMPLES; sample += 1) {
    const from = performance.now();
    const notice = seen.then(() => notices.push(performance.now() - from));
    await store.commit([partOf(mix.enqueue, idOf(name, sample), 0)]);
    commits.push(performance.now() - from);
    await notice;
    seen = batches.next();
  }
  ended.abort();
  await seen;
  const median = (list: number[]) => list.sort((a, b) => a - b)[list.length >> 1] ?? Number.NaN;
  return {
    "one commit, p50 [ms]": median(commits),
    "one commit seen by another process, p50 [ms]": median(notices),
  };
}

async function rates(store: Store, width: number, name: string): Promise<Figures> {
  const revisions: number[] = [];
  const watched = new AbortController();
  const { revision } = await store.range({ start: " ", end: "!" }, { limit: 1 });
  const range = { start: mix.readyPrefix, end: `${mix.readyPrefix}\x7f` };
  const watching = (async () => {
    for await (const _ of store.watch(range, { after: revision, signal: watched.signal }));
  })();
  const enqueue = await measure(`enqueue, ${width} at once`, () =>
    mapConcurrent(width, async (index) => {
      revisions[index] = await commit(store, mix.enqueue, idOf(name, index), 0);
    }),
  );
  const attempt = await measure(`take and finish, ${width} at once`, () =>
    mapConcurrent(width, async (index) => {
      let fence = revisions[index] ?? 0;
      for (const template of mix.attempt) {
        fence = await commit(store, template, idOf(name, index), fence);
      }
    }),
  );
  watched.abort();
  await watching;
  return { ...enqueue, ...attempt };
}

async function commit(store: Store, template: PartTemplate, id: string, fence: number) {
  const [result] = await store.commit([partOf(template, id, fence)]);
  if (result?.applied !== true) throw new Error("A guard of the recorded operations did not hold.");
  return result.revision;
}

async function mapConcurrent(width: number, act: (index: number) => Promise<void>): Promise<void> {
  let next = 0;
  const loop = async () => {
    while (next < tasks) await act(next++);
  };
  await Promise.all(Array.from({ length: width }, loop));
}

async function measure(name: string, act: () => Promise<void>): Promise<Figures> {
  const before = await usage();
  const from = performance.now();
  await act();
  const ms = performance.now() - from;
  const after = await usage();
  return {
    [`${name} [1/s]`]: (tasks * 1_000) / ms,
    [`${name}, CPU of the main thread [µs]`]: (after.mainUs - before.mainUs) / tasks,
    [`${name}, CPU of the others [µs]`]: (after.othersUs - before.othersUs) / tasks,
    [`${name}, written [bytes]`]: (after.bytes - before.bytes) / tasks,
  };
}

/** What this process has used so far. */
async function usage(): Promise<{ mainUs: number; othersUs: number; bytes: number }> {
  const threads = await readdir("/proc/self/task");
  let [mainUs, othersUs] = [0, 0];
  for (const thread of threads) {
    const text = await readFile(`/proc/self/task/${thread}/schedstat`, "utf8").catch(() => "0");
    const us = Number(text.split(" ")[0]) / 1_000;
    if (Number(thread) === process.pid) mainUs = us;
    else othersUs += us;
  }
  const io = await readFile("/proc/self/io", "utf8");
  return { mainUs, othersUs, bytes: Number(/^wchar: (\d+)/m.exec(io)?.[1]) };
}

function idOf(name: string, index: number): string {
  return `${name.padEnd(8, "0")}${String(index).padStart(ID_LENGTH - 8, "0")}`;
}
