/** The producer, or one worker, of `steady.ts`. */
import { setTimeout as sleep } from "node:timers/promises";
import { createSeededRandom } from "../../src/testing/seeded-random.ts";
import { importEtask } from "../cluster/clients/etask.ts";
import { randomJobOf } from "../peers/producing.ts";
import type { Request } from "../peers/protocol.ts";
import { serve } from "../peers/serving.ts";
import { STEADY, type SteadyCommands, type SteadyKind, type WorkerReport } from "./plan.ts";

/** Each customer has this many tasks beyond its share, so that unfairness can show. */
const SPARE_TASKS = 6;
const SPARE_MINUTES = 3;

interface Input {
  readonly lastsMs: number;
  readonly customer?: number;
}

type Opened = Awaited<ReturnType<typeof open>>;

const firstStart = Promise.withResolvers<void>();
/** Since when each free slot has been free. The last is used first, so an unused one shows. */
const freeSince: number[] = [];
let counts = { plainStarts: 0, customers: [] as number[], pauseMs: 0 };
let opened: Opened | undefined;

async function run({ lastsMs, customer }: Input): Promise<void> {
  const now = performance.now();
  counts.pauseMs = Math.max(counts.pauseMs, now - (freeSince.pop() ?? now));
  if (customer === undefined) counts.plainStarts += 1;
  else counts.customers.push(customer);
  firstStart.resolve();
  await sleep(lastsMs);
  freeSince.push(performance.now());
}

function report(): WorkerReport {
  const now = performance.now();
  const last = { ...counts, pauseMs: Math.max(counts.pauseMs, now - (freeSince[0] ?? now)) };
  counts = { plainStarts: 0, customers: [], pauseMs: 0 };
  return last;
}

async function open({ url, checkout }: SteadyCommands["open"]) {
  const { createApp, defineTask } = await importEtask(checkout);
  const limit = { ready: 1, key: ({ customer }: Input) => `customer-${customer}` };
  const plain = defineTask({ name: "plain", queue: "plain", run });
  const fair = defineTask({ name: "fair", queue: "fair", limit, run });
  return { plain, fair, app: await createApp({ store: url, tasks: [plain, fair] }) };
}

async function fill({ plain, fair }: Opened, minutes: number): Promise<void> {
  const { workersOfKind, slots, meanMs, customers, delayed } = STEADY;
  const random = createSeededRandom(1);
  const inputs = (kind: SteadyKind, length: number) =>
    Array.from({ length }, () => ({ lastsMs: Math.round(meanMs[kind] * (0.5 + random.next())) }));
  const slotMs = workersOfKind * slots * (minutes + SPARE_MINUTES) * 60_000;
  await plain.delayMany(inputs("plain", slotMs / meanMs.plain));

  // One customer after the other, so that the order of arrival is as unfair as it can be.
  const each = Math.ceil(slotMs / meanMs.fair / customers) + SPARE_TASKS;
  const withCustomer = (input: Input, n: number) => ({ ...input, customer: Math.floor(n / each) });
  await fair.delayMany(inputs("fair", each * customers).map(withCustomer));

  const withPayload = (input: Input) => ({ ...input, payload: randomJobOf(delayed.bytes).payload });
  await plain.delayMany(inputs("plain", delayed.count).map(withPayload), { in: "30d" });
}

async function startWorker({ app }: Opened, kind: SteadyKind): Promise<void> {
  const empty = Array.from({ length: STEADY.servedQueues - 1 }, (_, index) => `empty-${index}`);
  await app.createWorker({ queues: [kind, ...empty], concurrency: STEADY.slots }).start();
  await firstStart.promise;
}

async function obey(request: Request<SteadyCommands>): Promise<unknown> {
  switch (request.do) {
    case "open":
      opened = await open(request);
      return null;
    case "fill":
      return fill(opened as Opened, request.minutes);
    case "serve":
      return startWorker(opened as Opened, request.kind);
    case "report":
      return report();
  }
}

await serve(obey);
