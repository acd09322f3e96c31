import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { compiledProgram } from "../../test/support/compiled-program.ts";
import { type Contender, type Servers, WORKFLOWS, type Workflow } from "../peers/contender.ts";
import { ProgramProcess } from "../peers/program-process.ts";
import { BYTES } from "../peers/scenarios/scenario.ts";
import { SLACK_MS } from "../peers/stage.ts";
import { cpuSecondsOf } from "../peers/usage.ts";
import type { Commands, Replies } from "./protocol.ts";

const COUNT_EVERY_MS = 200;
const LOAD_MS_MAX = 300_000;

/** Node's flags for the worker. */
export interface Heap {
  readonly name: string;
  readonly flags: readonly string[];
}

/** Node's default for this machine, and what docs/performance.md advises for a small container. */
export const HEAPS: readonly Heap[] = [
  { name: "default", flags: [] },
  { name: "small", flags: ["--max-semi-space-size=1", "--max-old-space-size=128"] },
];

/** A worker process with its own servers and producer. */
export class MeasuredWorker implements AsyncDisposable {
  readonly contender: Contender;
  readonly heap: Heap;
  readonly #servers: Servers;
  readonly #producer: ProgramProcess;
  readonly #worker: ProgramProcess<Commands, Replies>;
  #sent = 0;

  private constructor(contender: Contender, heap: Heap, servers: Servers) {
    this.contender = contender;
    this.heap = heap;
    this.#servers = servers;
    this.#producer = new ProgramProcess(contender.program);
    const source = contender.name.startsWith("etask-") ? "./etask-worker.ts" : "./peer-worker.ts";
    // Compiled, because a loader of TypeScript has a thread and a heap of its own.
    const args = [...heap.flags, compiledProgram(new URL(source, import.meta.url))];
    this.#worker = new ProgramProcess({ file: process.execPath, args, stays: false });
  }

  /** Starts the processes. They connect in {@link MeasuredWorker.start}. */
  static async open(contender: Contender, heap: Heap): Promise<MeasuredWorker> {
    return new MeasuredWorker(contender, heap, await contender.start());
  }

  /** Lets the producer install the tables, and the worker run its first task. */
  async start(): Promise<void> {
    const { connection } = this.#servers;
    await this.#producer.ask("open", { connection }, SLACK_MS);
    await this.#producer.ask("prepare", { queue: WORKFLOWS }, SLACK_MS);
    await this.#worker.ask("work", { name: this.contender.name, connection }, SLACK_MS);
    await this.runArrivals([0]);
  }

  /** The worker's resident memory now. */
  residentMiB(): number {
    return this.#statusMiB("VmRSS");
  }

  /** The most that it has had since its start. */
  peakMiB(): number {
    return this.#statusMiB("VmHWM");
  }

  /** Enqueues a task at each of these moments. Resolves to the worker's CPU time in ms. */
  runArrivals(atMs: readonly number[]): Promise<number> {
    const load = { queue: WORKFLOWS, atMs, inFlightMax: atMs.length, bytes: BYTES };
    return this.#run(atMs.length, () => this.#producer.ask("arrivals", load, LOAD_MS_MAX));
  }

  /** The same for so many tasks at once, or for so many of that workflow. */
  runBurst(count: number, workflow: Workflow | undefined): Promise<number> {
    const load = { queue: WORKFLOWS, count, bytes: BYTES, forMs: LOAD_MS_MAX };
    return this.#run(count, () =>
      workflow
        ? this.#producer.ask("begin", { ...load, workflow }, LOAD_MS_MAX)
        : this.#producer.ask("bulk", load, LOAD_MS_MAX),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#producer.end(), this.#worker.end()]);
    await this.#servers[Symbol.asyncDispose]();
  }

  /** @throws Error unless all end in time. */
  async #run(count: number, send: () => Promise<unknown>): Promise<number> {
    const before = cpuSecondsOf([this.#worker.pid]);
    const until = performance.now() + LOAD_MS_MAX;
    this.#sent += count;
    await send();
    while ((await this.#worker.ask("count", {}, SLACK_MS)) < this.#sent) {
      if (performance.now() > until) throw new Error(`${this.contender.name}: tasks are missing.`);
      await sleep(COUNT_EVERY_MS);
    }
    return 1_000 * (cpuSecondsOf([this.#worker.pid]) - before);
  }

  #statusMiB(field: string): number {
    const status = readFileSync(`/proc/${this.#worker.pid}/status`, "utf8");
    return Math.round(Number(new RegExp(`^${field}:\\s+(\\d+) kB`, "m").exec(status)?.[1]) / 1_024);
  }
}
