/**
 * One process of a simulated world, through all of its lives.
 *
 * It consists of an app with a store of its own, set up as by `openStore`, and the parts that its
 * role needs. It starts like a program under a supervisor, which retries what fails. After it was
 * killed none of its code runs any more, not even clean-up; requests that it had sent may still
 * arrive.
 */

import { type App, createApp } from "../../src/app/app.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import { withFreshReads } from "../../src/store/fresh-reads.ts";
import { createGroupCommitStore } from "../../src/store/group-commit-store.ts";
import { createResolvingStore } from "../../src/store/resolving-store.ts";
import type { Store } from "../../src/store/store.ts";
import type { Codec } from "../../src/task/codec/codec.ts";
import { CALLS_AGENT } from "../../src/task/define/internal-members.ts";
import type { LimitsOption } from "../../src/task/define/limit-options.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { Worker } from "../../src/worker/worker.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { lifeClock } from "../engine/life-clock.ts";
import type { Network, Process } from "../network/network.ts";
import { SimStore } from "../network/sim-store.ts";
import type { Fault } from "../promises/journal.ts";
import { msOf } from "../promises/options.ts";
import { NEVER } from "../promises/spans.ts";
import { recordCalls, recordTaskCalls } from "../recording/calls.ts";
import { recordHandler } from "../recording/handlers.ts";
import type { Witness } from "../recording/recorder.ts";
import { recordWatches } from "../recording/watches.ts";
import { defineSagas } from "../sagas/handlers.ts";
import { defineFlows } from "./flows.ts";
import { aroundFor, DECLARED, defineTasks } from "./handlers.ts";
import { SCALED_LIMITS, SCALED_PAYLOAD_BYTES } from "./large.ts";
import type { Ledger } from "./ledger.ts";
import type { Role } from "./plan-data.ts";

/** What all processes share. */
export interface ActorWorld {
  readonly seed: number;
  readonly network: Network;
  readonly ledger: Ledger;
  /** Whether the processes define the kind `DECLARED`, and so store its limits. */
  readonly declares?: boolean;
  /** Whether a process that starts again has the {@link ADDED_LIMITS}. */
  readonly addsLimits?: boolean | undefined;
  /** Whether they define sagas, whose budgets need the newer layout of the store. */
  readonly sagas?: boolean;
  /** The codec of each life, if there is one. */
  codecOf?(life: SimLife): Codec | undefined;
  /** Other tasks than the usual ones, and what to do with each new app. */
  program?(life: SimLife): { readonly tasks: readonly BaseTask[]; opened(app: App): unknown };
}

/** One life of a process, with a store of its own. */
export interface SimLife {
  readonly process: Process;
  readonly clock: Clock;
  readonly random: Chance;
  readonly store: Store;
}

/** Creates a life. */
export function beginLife(
  { network, seed }: Pick<ActorWorld, "seed" | "network">,
  name: string,
  skewMs: number,
): SimLife {
  const until = { pausedUntil: 0, mutedUntil: 0, deafUntil: 0 };
  const process: Process = { name, dead: false, skewMs, ...until, watches: new Set() };
  const random = chanceFor(seed, name);
  const clock = lifeClock(network.scheduler, process, chanceFor(seed, `${name} timers`));
  const store = createGroupCommitStore(
    createResolvingStore(withFreshReads(new SimStore(network, process)), { clock, random }),
    { clock },
  );
  return { process, clock, random, store };
}

/** The limits that a deploy adds, by the name of the task. */
const ADDED_LIMITS: Readonly<Record<string, LimitsOption>> = {
  plain: { starts: "10/1s" },
  patient: { key: ({ n }: { n: number }) => String(n % 2), unfinished: 3 },
  bounded: { running: 2 },
  flow: { running: 3 },
};

function withAddedLimit(task: BaseTask): BaseTask {
  const limit = ADDED_LIMITS[task.name];
  return limit ? task.derive({ limit } as never) : task;
}

function usualTasks(
  { process, clock }: SimLife,
  world: ActorWorld,
  isRestart: boolean,
): BaseTask[] {
  const release = (tasks: BaseTask[]) =>
    world.addsLimits && isRestart ? tasks.map(withAddedLimit) : tasks;
  const { ledger, declares, sagas } = world;
  ledger.uses?.watch(clock);
  const around = aroundFor(process.name, clock, ledger);
  const plain = release(defineTasks(clock, ledger, around) as BaseTask[]);
  const limit = [
    { running: 1, key: ({ n }: { n: number }) => String(n % 3) },
    { across: "declared.open", unfinished: 3 },
  ];
  return [
    ...plain,
    ...(declares
      ? plain.slice(0, 1).map((task) => task.derive({ name: DECLARED, limit } as never))
      : []),
    ...release(defineFlows(clock, around, ledger.hears.bind(ledger), plain) as BaseTask[]),
    ...(sagas ? defineSagas(clock, ledger, around) : []),
  ];
}

/** Enters a life into the journal, and records what its tasks do. */
function witnessOf(network: Network, life: Process, role: Role, tasks: readonly BaseTask[]) {
  const { recorder } = network;
  const {
    concurrency = 0,
    leaseTtl,
    queues = ["default"],
  } = role.kind === "worker" ? role.options : {};
  const witness: Witness = {
    recorder,
    process: recorder.process({
      name: life.name,
      hasBeat: role.kind === "worker" ? role.beat : role.kind === "beat",
      slots: Number(concurrency),
      leaseMs: msOf(leaseTtl) ?? 0,
      queues: [...queues],
      types: tasks.filter((task) => !(CALLS_AGENT in task)).map(({ name }) => name),
    }),
    span: () => life.link?.span() ?? (() => true),
    isLost: (revision) => life.link?.isLost(revision) === true,
  };
  for (const task of tasks) {
    recordHandler(witness, task);
    recordTaskCalls(witness, task);
  }
  return witness;
}

const RETRY_MS = 500;

/** A simulated process. */
export class Actor {
  readonly name: string;
  readonly role: Role;
  readonly #with: ActorWorld;
  #lives = 0;
  #skewMs = 0;
  #process: Process | undefined;
  #clock: Clock | undefined;
  #app: App | undefined;
  #worker: Worker | undefined;
  #stopping: Promise<void> | undefined;
  #retired = false;
  #witness: Witness | undefined;
  #wrongClock: Fault | undefined;

  constructor(world: ActorWorld, name: string, role: Role) {
    this.#with = world;
    this.name = name;
    this.role = role;
  }

  /** The app; `undefined` while the process is down. */
  get app(): App | undefined {
    return this.#stopping === undefined && this.#process?.dead === false ? this.#app : undefined;
  }

  /** Under which its worker is registered, while it lives. */
  get worker(): string | undefined {
    return this.app && this.#worker?.id;
  }

  get clock(): Clock | undefined {
    return this.#clock;
  }

  get process(): Process | undefined {
    return this.#process;
  }

  get witness(): Witness | undefined {
    return this.#witness;
  }

  get alive(): boolean {
    return this.#process?.dead === false;
  }

  /** Starts a new life, unless the process is running or retired. */
  start(): void {
    if (this.alive || this.#retired) return;
    const { network } = this.#with;
    this.#lives += 1;
    const life = beginLife(this.#with, `${this.name}.${this.#lives}`, this.#skewMs);
    const { process, clock, random, store } = life;
    this.#process = process;
    this.#clock = clock;
    this.#app = undefined;
    this.#stopping = undefined;
    const program = this.#with.program?.(life);
    const tasks = program?.tasks ?? usualTasks(life, this.#with, this.#lives > 1);
    const { role } = this;
    const beat = role.kind === "worker" ? role.beat && BEAT : BEAT;
    const codec = this.#with.codecOf?.(life);
    const witness = witnessOf(network, process, role, tasks);
    this.#witness = witness;
    void this.#run(async () => {
      const isLarge = network.storage.limits.valueBytesMax === SCALED_LIMITS.valueBytesMax;
      const options = { store, tasks, clock, random, beat, codec, logger: false } as const;
      const large = isLarge && { payloadBytesMax: SCALED_PAYLOAD_BYTES };
      this.#app = await createApp({ ...options, ...large });
      recordCalls(witness, this.#app, tasks);
      recordWatches(witness, this.#app);
      program?.opened(this.#app);
      this.#worker = role.kind === "worker" ? this.#app.createWorker(role.options) : undefined;
      await this.#worker?.start();
      if (role.kind === "beat") this.#app.createBeat().start();
      witness.process.readyAt = network.scheduler.now;
    }, clock);
    network.scheduler.note(`${process.name} is born`);
  }

  /** Ends this life immediately. */
  kill(): void {
    const process = this.#process;
    if (!process || process.dead) return;
    this.#with.network.scheduler.note(`${process.name} is killed`);
    process.dead = true;
    this.#recordEnd(this.#witness, "until");
    for (const watch of [...process.watches]) watch.forget();
  }

  /** Ends this life by a stop signal, or by `app.close()` alone. Resolves when it has ended. */
  async stop(): Promise<void> {
    const process = this.#process;
    const app = this.#app;
    if (!process || process.dead || this.#stopping) return this.#stopping;
    if (!app) {
      this.kill();
      return;
    }
    this.#with.network.scheduler.note(`${process.name} stops`);
    const witness = this.#witness;
    this.#recordEnd(witness, "stopsAt");
    if (chanceFor(this.#with.seed, `${process.name} signal`).happens(0.5)) {
      this.#worker?.noteStopSignal();
    }
    this.#stopping = app.close().then(() => app.store.close());
    await this.#stopping;
    process.dead = true;
    this.#recordEnd(witness, "until");
    this.#with.network.scheduler.note(`${process.name} has stopped`);
  }

  /** Stops the process for good. */
  retire(): Promise<void> {
    this.#retired = true;
    return this.stop();
  }

  /** Sets the wall clock forward or back, for this life and the next ones. */
  setSkew(ms: number): void {
    this.#skewMs = ms;
    if (this.#process) this.#process.skewMs = ms;
    const { recorder } = this.#with.network;
    if (this.#wrongClock) this.#wrongClock.until = recorder.now;
    // Every process reads the times that this one writes.
    this.#wrongClock = ms === 0 ? undefined : recorder.fault("skew", NEVER, undefined, ms);
  }

  #recordEnd(witness: Witness | undefined, end: "stopsAt" | "until"): void {
    if (!witness) return;
    const { process, recorder } = witness;
    process[end] = Math.min(process[end], recorder.now);
    process.stopsAt = Math.min(process.stopsAt, recorder.now);
  }

  async #run(begin: () => Promise<void>, clock: Clock): Promise<void> {
    for (;;) {
      try {
        await begin();
        return;
      } catch (error) {
        if (this.#stopping) return;
        this.#with.network.scheduler.note(`${this.name} cannot start: ${error}`);
        await this.#app?.close();
      }
      await clock.sleep(RETRY_MS);
    }
  }
}

const BEAT = { leaseTtl: "3s", compaction: "1m" } as const;
