import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { compiledProgram } from "../../test/support/compiled-program.ts";
import { type Contender, type Servers, WORKFLOWS, type Workflow } from "../peers/contender.ts";
import { ProgramProcess } from "../peers/program-process.ts";
import { BYTES } from "../peers/scenarios/scenario.ts";
import { SLACK_MS } from "../peers/stage.ts";
import { cpuSecondsOf, textOf } from "../peers/usage.ts";
import type { Commands, Replies } from "./protocol.ts";

const COUNT_EVERY_MS = 200;
/** Linux keeps no peak of private memory, so it is sampled. */
const SAMPLE_EVERY_MS = 100;
const LOAD_MS_MAX = 300_000;

/** Node's flags for the worker. */
export interface Heap {
  readonly name: string;
  readonly flags: readonly string[];
}

/** Node's default for this machine, and what docs/performance.md advises to save memory. */
export const HEAPS: readonly Heap[] = [
  { name: "default", flags: [] },
  { name: "small", flags: ["--max-semi-space-size=4"] },
];

/** A worker process with its own servers and producer. */
export class MeasuredWorker implements AsyncDisposable {
  readonly contender: Contender;
  readonly heap: Heap;
  readonly #servers: Servers;
  readonly #producer: ProgramProcess;
  readonly #worker: ProgramProcess<Commands, Replies>;
  #sampling: NodeJS.Timeout | undefined;
  #highestPrivateMiB = 0;
  #sent = 0;

  private constructor(contender: Contender, heap: Heap, servers: Servers) {
    this.contender = contender;
    this.heap = heap;
    this.#servers = servers;
    this.#producer = new ProgramProcess(contender.program);
    const args = [...heap.flags, workerProgramOf(contender)];
    this.#worker = new ProgramProcess({ file: process.execPath, args, stays: false });
  }

  /** Starts the processes. They connect in {@link MeasuredWorker.start}. */
  static async open(contender: Contender, heap: Heap): Promise<MeasuredWorker> {
    return new MeasuredWorker(contender, heap, await contender.start());
  }

  /** Lets the producer install the tables, and the worker run its first task. */
  async start(): Promise<void> {
    const { connection } = this.#servers;
    this.#sampling = setInterval(() => this.highestPrivateMiB(), SAMPLE_EVERY_MS);
    await this.#producer.ask("open", { connection }, SLACK_MS);
    await this.#producer.ask("prepare", { queue: WORKFLOWS }, SLACK_MS);
    await this.#worker.ask("work", { name: this.contender.name, connection }, SLACK_MS);
    await this.runArrivals([0]);
  }

  /** The worker's resident memory now, without mapped files, which Linux can share and drop. */
  privateMiB(): number {
    return this.#statusMiB("RssAnon");
  }

  /** Takes a sample, and returns the highest since the worker's start. */
  highestPrivateMiB(): number {
    this.#highestPrivateMiB = Math.max(this.#highestPrivateMiB, this.privateMiB());
    return this.#highestPrivateMiB;
  }

  /** The most that it has had since its start, with mapped files. */
  highestResidentMiB(): number {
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
    clearInterval(this.#sampling);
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

  /** 0 if the worker has died, which the next command to it reports. */
  #statusMiB(field: string): number {
    const status = textOf(`/proc/${this.#worker.pid}/status`);
    const kib = new RegExp(`^${field}:\\s+(\\d+) kB`, "m").exec(status)?.[1] ?? 0;
    return Math.round(Number(kib) / 1_024);
  }
}

/** Compiled, because a loader of TypeScript has a thread and a heap of its own. */
function workerProgramOf({ name, checkout }: Contender): string {
  const source = name.startsWith("etask-") ? "./etask-worker.ts" : "./peer-worker.ts";
  const own = compiledProgram(new URL(source, import.meta.url));
  if (checkout === undefined) return own;
  const { resolve } = createRequire(join(checkout, "package.json"));
  const text = readFileSync(own, "utf8").replace(
    /from "(etask[^"]*)"/g,
    (_all, module: string) => `from "${pathToFileURL(resolve(module))}"`,
  );
  const copy = own.replace(/\.mjs$/, "-base.mjs");
  // The worker of another store may be reading it.
  if (textOf(copy) !== text) writeFileSync(copy, text);
  return copy;
}
