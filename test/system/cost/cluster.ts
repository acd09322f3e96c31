import { createGroupCommitStore } from "../../../src/store/group-commit-store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";
import type { Member } from "./fleet.ts";
import { Meter } from "./meter.ts";

/** As on PostgreSQL, which allows the fewest. */
const FLIGHTS_MAX = 3;
const ONE_WAY_MS = 2;
/** Long enough for all workers to learn of each other, and to write what follows a task. */
const SETTLE_MS = 1_000;

/** A limited task has a `running` limit for its customer, which is never reached. */
export type Kind = "plain" | "limited";

/** Tasks that arrive at random moments. */
export interface Load {
  readonly tasks: number;
  /** `Infinity` enqueues all at once. */
  readonly perSecond: number;
  /** How long handlers take, in turn. */
  readonly durationsMs: readonly number[];
}

interface Job {
  readonly customer: string;
  /** Without it, the handler runs until the cluster is closed. */
  readonly ms?: number;
}

/** Workers in virtual time, each with its own group commit and a metered connection below it. */
export class Cluster implements AsyncDisposable {
  readonly #world = createWorld();
  /** Separate from the world's, so that arrivals do not depend on the code under test. */
  readonly #arrivals = createSeededRandom(1);
  readonly #finished = noteEvents("etask:task:finished");
  readonly #held: (() => void)[] = [];
  readonly #meters: Meter[] = [];
  #oneWayMs = ONE_WAY_MS;

  /** Starts workers, and returns their meters. */
  async startWorkers(
    count: number,
    concurrency: number,
    queue = "default",
  ): Promise<readonly Pick<Member, "meter">[]> {
    const members = [];
    while (members.length < count) members.push(await this.#join());
    // Without idle tasks, no write depends on the load of the real host.
    const options = { queues: [queue], concurrency, idle: false } as const;
    const workers = members.map(({ app }) => app.createWorker(options));
    await this.#world.drive(Promise.all(workers.map((worker) => worker.start())));
    return members;
  }

  /** Occupies so many slots until the cluster is closed. */
  async occupy(slots: number): Promise<void> {
    const { tasks } = await this.#join();
    const jobs = Array.from({ length: slots }, () => ({ customer: "long" }));
    await this.#world.drive(tasks.plain.delayMany(jobs));
    await this.#world.until(() => this.#held.length === slots);
  }

  /** From now on every call to the store takes so long, and an event half as long. */
  slowDown(roundTripMs: number): void {
    this.#oneWayMs = roundTripMs / 2;
  }

  /** Runs a load in the default queue to its end. The meters then hold the counts of that time. */
  async run(kind: Kind, load: Load): Promise<void> {
    const { clock } = this.#world;
    const task = (await this.#join()).tasks[kind];
    // The first task creates the queue and the limit.
    await this.#untilEnded(1, () => task.delay({ customer: "first", ms: 1 }));
    for (const meter of this.#meters) meter.take();
    let atMs = 0;
    const send = async (_: unknown, index: number) => {
      atMs -= (Math.log(1 - this.#arrivals.next()) * 1_000) / load.perSecond;
      await clock.sleep(Math.round(atMs));
      const ms = load.durationsMs[index % load.durationsMs.length] ?? 0;
      await task.delay({ customer: `customer-${index}`, ms });
    };
    await this.#untilEnded(load.tasks, () => Promise.all(Array.from({ length: load.tasks }, send)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#finished[Symbol.dispose]();
    this.#oneWayMs = ONE_WAY_MS;
    for (const release of this.#held) release();
    await this.#world[Symbol.asyncDispose]();
  }

  async #untilEnded(tasks: number, enqueue: () => Promise<unknown>): Promise<void> {
    const expected = this.#finished.seen.length + tasks;
    await this.#world.drive(enqueue());
    await this.#world.until(() => this.#finished.seen.length >= expected);
    await this.#world.clock.advance(SETTLE_MS);
  }

  async #join() {
    const { clock } = this.#world;
    const run = ({ ms }: Job) =>
      ms === undefined ? new Promise<void>((end) => this.#held.push(end)) : clock.sleep(ms);
    const limit = { running: 3, key: ({ customer }: Job) => customer };
    const tasks = {
      plain: defineTask({ name: "plain", run }),
      limited: defineTask({ name: "limited", limit, run }),
    };
    const app = await this.#world.app(Object.values(tasks), {
      beat: false,
      decorate: (store) => {
        const meter = new Meter(store, { travel: () => clock.sleep(this.#oneWayMs) });
        this.#meters.push(meter);
        return createGroupCommitStore(meter, { clock, flightsMax: FLIGHTS_MAX });
      },
    });
    return { app, tasks, meter: this.#meters.at(-1) as Meter };
  }
}
