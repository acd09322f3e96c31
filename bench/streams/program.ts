/** The worker or the reader of bench/streams.ts. It answers one request at a time. */
import { createHistogram } from "node:perf_hooks";
import { openDbos } from "./dbos.ts";
import { budgetUsed, openEtask } from "./etask.ts";
import { CHUNKS_PER_SECOND, now, type Span, until } from "./load.ts";

/** As shares of the load's duration. A forced collection must delay no chunk that is timed. */
const COLLECTED_AT = [0.15, 0.99];
const TIMED = { from: 0.25, to: 0.95 };

process.once("disconnect", () => process.exit());
const [role, name, url = ""] = process.argv.slice(2);
const streamer = await (name === "dbos" ? openDbos : openEtask)(url, role === "worker");

async function read({ streams, ...span }: Span & { readonly streams: number }) {
  const micros = createHistogram();
  let count = 0;
  const follow = async (_: unknown, stream: number) => {
    const from = span.from + (stream / streams) * (1_000 / CHUNKS_PER_SECOND);
    let next = 0;
    for await (const { index, dueAt } of streamer.read({ ...span, from })) {
      if (index !== next) throw new Error(`Got chunk ${index} instead of ${next}.`);
      next += 1;
      count += 1;
      const share = (dueAt - span.from) / span.ms;
      if (share < TIMED.from || share > TIMED.to) continue;
      micros.record(Math.ceil((now() - dueAt) * 1_000));
    }
  };
  const following = Array.from({ length: streams }, follow);
  const [used] = await Promise.all([streams > 1 ? memory(span) : "not measured", ...following]);
  const [p50, p99] = [50, 99].map((each) => (micros.percentile(each) / 1_000).toFixed(1));
  const rate = Math.round((count * 1_000) / span.ms);
  const times = micros.count > 0 ? `p50 ${p50} ms, p99 ${p99} ms` : "too far behind to be timed";
  return { latency: `${times}, ${rate} chunks/s`, memory: used };
}

async function memory({ from, ms }: Span): Promise<string> {
  const samples: NodeJS.MemoryUsage[] = [];
  for (const share of COLLECTED_AT) {
    await until(from + share * ms);
    globalThis.gc?.();
    samples.push(process.memoryUsage());
  }
  const text = (kind: "heapUsed" | "rss") =>
    samples.map((each) => (each[kind] / 2 ** 20).toFixed(1)).join(" → ");
  return `heap ${text("heapUsed")} MiB, RSS ${text("rss")} MiB`;
}

const requests = { read, memory, budget: budgetUsed };

/** What the program can be asked. */
export type Requests = typeof requests;

process.on("message", async (request: { name: keyof Requests; input: never }) => {
  process.send?.(await requests[request.name](request.input));
});
process.send?.("ready");
