/** `program.ts MODULE` hosts workers or producers of `clients/MODULE.ts`; see `protocol.ts`. */
import { subscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import type { Job } from "../peers/contender.ts";
import { randomJobOf } from "../peers/producing.ts";
import { nowMs, type Request } from "../peers/protocol.ts";
import { serve } from "../peers/serving.ts";
import { arrivalsOf } from "./loads.ts";
import type { Client, Commands, Member, Producer } from "./protocol.ts";

const INPUT_BYTES = 2_000;
const CUSTOMERS = 100;

const client = (await import(`./clients/${process.argv[2]}.ts`)) as Client;
const workers: Member[] = [];
const producers: Producer[] = [];
const calls: Promise<unknown>[] = [];
const waitsMs: number[] = [];
/** For each running handler, the function that ends it. */
const running = new Set<() => void>();
let counts = { started: 0, commits: 0 };

subscribe("etask:store:called", (message) => {
  if ((message as { readonly call: string }).call === "commit") counts.commits += 1;
});

function run({ at, lastsMs }: Job): Promise<void> {
  if (at !== undefined) waitsMs.push(nowMs() - at);
  counts.started += 1;
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      running.delete(end);
      resolve();
    };
    const timer = setTimeout(end, lastsMs);
    running.add(end);
  });
}

async function send({ load, queues, rate, seconds, timed }: Commands["send"]): Promise<number> {
  const arrivals = arrivalsOf(load, rate, seconds);
  const startedAt = nowMs();
  for (const { atMs, lastsMs } of arrivals) {
    await sleepUntil(startedAt + atMs);
    const iteration = calls.length;
    const producer = producers[iteration % producers.length] as Producer;
    const queue = queues[iteration % queues.length] as string;
    const job = {
      ...randomJobOf(INPUT_BYTES),
      lastsMs,
      customer: `customer-${iteration % CUSTOMERS}`,
    };
    const call = producer.send(timed ? { ...job, at: nowMs() } : job, queue);
    // `endRow` reports the error.
    call.catch(() => {});
    calls.push(call);
  }
  await sleepUntil(startedAt + seconds * 1_000);
  return arrivals.length;
}

async function sleepUntil(atMs: number): Promise<void> {
  const leftMs = atMs - nowMs();
  if (leftMs > 0) await sleep(leftMs);
}

async function obey(request: Request<Commands>): Promise<unknown> {
  switch (request.do) {
    case "addWorker":
      workers.push(await client.startWorker(request, run));
      return null;
    case "addProducer":
      producers.push(await client.openProducer(request));
      return null;
    case "send":
      return send(request);
    case "count":
      return counts;
    case "endRow":
      for (const end of running) end();
      await Promise.all(calls.splice(0));
      counts = { started: 0, commits: 0 };
      return waitsMs.splice(0);
    case "close":
      await Promise.all([...workers.splice(0), ...producers.splice(0)].map((each) => each.close()));
      return null;
  }
}

await serve(obey);
