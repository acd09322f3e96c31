import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { nodeProgram } from "../peers/node-program.ts";
import { ProgramProcess } from "../peers/program-process.ts";
import { SLACK_MS } from "../peers/stage.ts";
import { type Commands, type Replies, type Setup, WAIT_MS_MAX } from "./protocol.ts";

const PROGRAM = fileURLToPath(new URL("./program.ts", import.meta.url));
const POLL_MS = 50;

type Host = ProgramProcess<Commands, Replies>;

/** The processes of one system: one for all producers, and some that share the workers. */
export class Hosts implements AsyncDisposable {
  readonly #producing: Host;
  readonly #working: readonly Host[];
  #workers = 0;
  #sent = 0;

  constructor(client: string, processes: number) {
    const start = (): Host => new ProgramProcess(nodeProgram(client, PROGRAM));
    this.#producing = start();
    this.#working = Array.from({ length: processes }, start);
  }

  get producerPids(): readonly number[] {
    return [this.#producing.pid];
  }

  /** The processes that have a worker. */
  get workerPids(): readonly number[] {
    return this.#working.slice(0, this.#workers).map(({ pid }) => pid);
  }

  /** Starts the first worker, which installs the schema and the queues, and then the producers. */
  async open(setup: Setup): Promise<void> {
    await this.growTo(1, setup);
    for (let count = 0; count < setup.load.producers; count += 1) {
      await this.#producing.ask("addProducer", setup, SLACK_MS);
    }
  }

  /** Adds workers one after another, so that they do not all poll at the same moment. */
  async growTo(workers: number, setup: Setup): Promise<void> {
    for (; this.#workers < workers; this.#workers += 1) {
      const host = this.#working[this.#workers % this.#working.length] as Host;
      await host.ask("addWorker", setup, SLACK_MS);
    }
  }

  /** Resolves when the time of the command is over. */
  async send(command: Commands["send"]): Promise<void> {
    this.#sent += await this.#producing.ask("send", command, command.seconds * 1_000 + SLACK_MS);
  }

  /** What all workers have done in this row so far. */
  async count(): Promise<Replies["count"]> {
    const all = await Promise.all(this.#working.map((host) => host.ask("count", {}, SLACK_MS)));
    return {
      started: all.reduce((sum, { started }) => sum + started, 0),
      commits: all.reduce((sum, { commits }) => sum + commits, 0),
    };
  }

  /**
   * Waits until every task has started, and returns the waits of the timed ones.
   *
   * @throws Error if a call of a producer failed, or not as many tasks started as were sent.
   */
  async endRow(): Promise<readonly number[]> {
    const deadline = performance.now() + WAIT_MS_MAX;
    let { started } = await this.count();
    while (started < this.#sent && performance.now() < deadline) {
      await sleep(POLL_MS);
      ({ started } = await this.count());
    }
    const waits = await Promise.all(this.#all.map((host) => host.ask("endRow", {}, SLACK_MS)));
    if (started !== this.#sent) throw new Error(`${started} of ${this.#sent} tasks started.`);
    this.#sent = 0;
    return waits.flat();
  }

  /** Closes all workers and producers. The processes stay, and can open others. */
  async close(): Promise<void> {
    await Promise.all(this.#all.map((host) => host.ask("close", {}, SLACK_MS)));
    this.#workers = 0;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#all.map((host) => host.end()));
  }

  get #all(): readonly Host[] {
    return [this.#producing, ...this.#working];
  }
}
