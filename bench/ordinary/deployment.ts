import { setTimeout as sleep } from "node:timers/promises";
import type { Contender } from "../peers/contender.ts";
import { Crew } from "../peers/crew.ts";
import { latencyOf, type Tally } from "../peers/protocol.ts";
import { FULL } from "../peers/sizes.ts";
import { SLACK_MS, Stage } from "../peers/stage.ts";
import { cpuSecondsOf } from "../peers/usage.ts";
import type { Load } from "./loads.ts";

/** Few callers, so that most tasks of the warm-up take the path of a task that arrives alone. */
const WARM_CALLERS = 2;

/** Between two questions to the workers. It also lets the last outcomes be recorded. */
const TALLY_MS = 25;

/** What one slice measured. Times are in ms, and CPU times are those of one task. */
export interface Slice {
  readonly server: number;
  readonly workers: number;
  readonly producer: number;
  readonly all: number;
  readonly startP50: number;
  readonly startP99: number;
  /** The CPU time of all processes, divided by the duration of the slice. */
  readonly cores: number;
  /** From the last arrival until all tasks had ended. */
  readonly behindMs: number;
}

/** What is the same for all contenders. */
export interface Setup {
  readonly load: Load;
  readonly workers: number;
  readonly bytes: number;
}

/** The servers, the producer and the workers of a contender, which run between its slices too. */
export class Deployment implements AsyncDisposable {
  readonly #stage: Stage;
  readonly #crew: Crew;
  readonly #setup: Setup;

  private constructor(stage: Stage, crew: Crew, setup: Setup) {
    this.#stage = stage;
    this.#crew = crew;
    this.#setup = setup;
  }

  /** Starts the servers. The programs follow with {@link Deployment.work}. */
  static async open(contender: Contender, setup: Setup): Promise<Deployment> {
    const servers = await contender.start();
    const crew = new Crew(contender.program);
    return new Deployment(new Stage(contender, { servers, crew }, FULL, {}), crew, setup);
  }

  get contender(): Contender {
    return this.#stage.contender;
  }

  /** Starts the producer and the workers. */
  async work(): Promise<void> {
    const queue = await this.#stage.queue(this.#setup.load.queue);
    const work = { queue, concurrency: this.contender.concurrency, silent: true } as const;
    const workers = await this.#stage.workers(this.#setup.workers);
    await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
  }

  /** Runs so many tasks, as fast as a few callers enqueue them. */
  async warmUp(count: number): Promise<void> {
    await this.#run(new Array<number>(count).fill(0), WARM_CALLERS);
  }

  /** Gives the servers the state of ones that have run for a while. */
  settle(): Promise<void> {
    return this.#stage.settle();
  }

  /** Measures tasks that arrive at these moments, until the last one has ended. */
  async slice(atMs: readonly number[]): Promise<Slice> {
    const before = await this.#cpuMs();
    const startedAt = performance.now();
    const { begunAt, tallies } = await this.#run(atMs, atMs.length);
    const tookMs = performance.now() - startedAt;
    const after = await this.#cpuMs();
    const perTask = (who: keyof typeof before) => (after[who] - before[who]) / atMs.length;
    const [server, workers, producer] = [
      perTask("server"),
      perTask("workers"),
      perTask("producer"),
    ];
    const all = server + workers + producer;
    const starts = latencyOf(tallies.flatMap(({ waitedMs }) => waitedMs));
    return {
      server,
      workers,
      producer,
      all,
      startP50: starts.p50,
      startP99: starts.p99,
      cores: (all * atMs.length) / tookMs,
      behindMs: Math.max(...tallies.map(({ at }) => at)) - (begunAt + Math.max(...atMs)),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#crew[Symbol.asyncDispose]();
    await this.#stage.servers[Symbol.asyncDispose]();
  }

  /** @throws Error unless all tasks end in time. */
  async #run(atMs: readonly number[], inFlightMax: number) {
    const { load, bytes } = this.#setup;
    const { queue, workflow } = load;
    const producer = await this.#stage.producer();
    const workers = await this.#stage.workers(this.#setup.workers);
    const arrivals = { queue, atMs, inFlightMax, bytes, ...(workflow && { workflow }) };
    const { at: begunAt } = await producer.ask("arrivals", arrivals, SLACK_MS);
    const until = performance.now() + SLACK_MS;
    const tallies: Tally[] = [];
    for (let missing = atMs.length; missing > 0;) {
      if (performance.now() > until) {
        throw new Error(`${this.contender.name}: ${missing} ${load.title} have not ended.`);
      }
      await sleep(TALLY_MS);
      const reported = await Promise.all(
        workers.map((worker) => worker.ask("tally", {}, SLACK_MS)),
      );
      tallies.push(...reported);
      missing -= reported.reduce((sum, { finished }) => sum + finished, 0);
    }
    return { begunAt, tallies };
  }

  async #cpuMs() {
    const producer = await this.#stage.producer();
    const workers = await this.#stage.workers(this.#setup.workers);
    return {
      server: 1_000 * cpuSecondsOf(this.#stage.servers.pids),
      workers: 1_000 * cpuSecondsOf(workers.map(({ pid }) => pid)),
      producer: 1_000 * cpuSecondsOf([producer.pid]),
    };
  }
}
