import { type Figures, latencyFigures } from "../figures.ts";
import type { ProgramProcess } from "../program-process.ts";
import { endedBy, SLACK_MS, type Stage, WARM_UP } from "../stage.ts";
import { BYTES, type Scenario } from "./scenario.ts";

/** The load of "light", in tasks a second: little for everyone. */
const LIGHT = 200;

/** The share of its capacity that a contender is loaded with in "steady". */
const SHARE = 0.5;

/** Callers at once that load a contender with all it can carry. */
const CALLERS = 500;

/** Latency where everyone has the same, small load and does the same work. */
export const light: Scenario = {
  name: "light",
  alias: "unawaited",
  about:
    `${LIGHT} tasks a second for all contenders. Start: from the enqueue call to the first line ` +
    "of the handler. No producer awaits results. For the bare stores: one guarded put.",
  variants: ({ flow }) => [
    {
      key: "light",
      title: `Latency, ${LIGHT} tasks a second`,
      forMs: WARM_UP.forMs + flow.forMs,
      run: (stage) => (stage.contender.raw ? runPuts(stage) : runFlow(stage, "light")),
    },
  ],
};

/** The load of "light" for queues that return results. */
export const awaited: Scenario = {
  name: "awaited",
  about: `${LIGHT} tasks a second as in \`light\`, but the producer awaits every result.`,
  variants: ({ flow }) => [
    {
      key: "awaited",
      title: `Latency, ${LIGHT} tasks a second, results awaited`,
      forMs: WARM_UP.forMs + flow.forMs,
      run: (stage) => runFlow(stage, "awaited"),
    },
  ],
};

/** Latency where everyone is half busy. */
export const steady: Scenario = {
  name: "steady",
  about:
    "Half of the contender's capacity on this machine for simultaneous enqueueing and processing, " +
    `measured just before with the same processes: ${CALLERS} callers that each wait for their ` +
    "result before the next task; without results, the rate at which tasks end while as many as " +
    "possible are enqueued.",
  variants: ({ flow, capacityMs }) => [
    {
      key: "steady",
      title: "Latency, half of its own capacity",
      forMs: WARM_UP.forMs + capacityMs + flow.forMs,
      run: (stage) => runFlow(stage, "steady"),
    },
  ],
};

/** Who enqueued less of what was due did not keep up, and the results say so. */
const KEPT_UP = 0.99;

async function runPuts(stage: Stage): Promise<Figures> {
  await stage.warmUp(BYTES);
  const producer = await stage.producer();
  const queue = await stage.queue("light");
  const load = { queue, rate: LIGHT, bytes: BYTES, ...stage.sizes.flow };
  let latency: Figures = {};
  const costs = await stage.measure([producer], async () => {
    const { sent, results } = await producer.ask("flow", load, load.forMs + SLACK_MS);
    latency = latencyFigures(undefined, results);
    return sent;
  });
  return { ...latency, ...costs };
}

/** Measures latencies under a light load, or at half of the capacity. */
export async function runFlow(
  stage: Stage,
  name: "light" | "awaited" | "steady",
): Promise<Figures> {
  const [producer, workers] = await Promise.all([stage.producer(), stage.workers()]);
  const queue = await stage.queue(name);
  const { concurrency } = stage.contender;
  await Promise.all(workers.map((worker) => worker.ask("work", { queue, concurrency }, SLACK_MS)));
  const awaited = name !== "light" && stage.contender.cannot.awaited === undefined;
  const saturation = new Saturation(stage, producer, workers, { queue, awaited });
  await saturation.run(WARM_UP.forMs);
  await stage.settle();
  const rate = name === "steady" ? SHARE * (await saturation.run(stage.sizes.capacityMs)) : LIGHT;
  await saturation.subside();
  await stage.settle();
  const load = { queue, rate, awaited, bytes: BYTES, ...stage.sizes.flow };
  let flown: Figures = {};
  const costs = await stage.measure([...new Set([producer, ...workers])], async () => {
    const { sent, skipped, results } = await producer.ask("flow", load, load.forMs + SLACK_MS);
    const kept = sent / (sent + skipped);
    flown = {
      ...(name === "steady" && { load: rate }),
      ...(kept < KEPT_UP && { kept }),
      ...latencyFigures(undefined, results),
    };
    return sent;
  });
  const [reply] = await stage.stop(workers);
  // Reports compare by the start if there is one, and "awaited" is about the result.
  const starts = name === "awaited" ? undefined : reply?.starts;
  return { ...flown, ...latencyFigures(starts, undefined), ...costs };
}

/** Loads one queue with all that its producer and its workers can carry together. */
class Saturation {
  readonly #stage: Stage;
  readonly #producer: ProgramProcess;
  readonly #workers: readonly ProgramProcess[];
  readonly #queue: string;
  /** Not before a load without results: a producer that has awaited some may keep listening. */
  readonly #awaited: boolean;
  #sent = 0;

  constructor(
    stage: Stage,
    producer: ProgramProcess,
    workers: readonly ProgramProcess[],
    { queue, awaited }: { readonly queue: string; readonly awaited: boolean },
  ) {
    this.#stage = stage;
    this.#producer = producer;
    this.#workers = workers;
    this.#queue = queue;
    this.#awaited = awaited && stage.contender.cannot.awaiting === undefined;
  }

  /** Tasks that ended in a second meanwhile. */
  async run(forMs: number): Promise<number> {
    const before = endedBy(this.#workers);
    this.#sent += await this.#send(forMs);
    const after = endedBy(this.#workers);
    return ((after.finished - before.finished) * 1_000) / (after.at - before.at);
  }

  /** Waits until all that was enqueued has ended. */
  async subside(): Promise<void> {
    await this.#stage.finished(this.#workers, this.#sent, SLACK_MS);
  }

  async #send(forMs: number): Promise<number> {
    const load = { queue: this.#queue, forMs, bytes: BYTES };
    if (this.#awaited) {
      const waiting = { ...load, callers: CALLERS };
      return (await this.#producer.ask("await", waiting, forMs + SLACK_MS)).calls;
    }
    const enqueue = { ...load, inFlight: CALLERS, count: Number.MAX_SAFE_INTEGER };
    return (await this.#producer.ask("enqueue", enqueue, forMs + SLACK_MS)).count;
  }
}
