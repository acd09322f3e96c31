import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { nodeProgram } from "../peers/node-program.ts";
import { ProgramProcess } from "../peers/program-process.ts";
import { type Link, monotonicMs } from "../relayed/link.ts";
import type { Commands, Purpose, Replies, Setup, Span } from "./protocol.ts";
import type { DistantServer } from "./servers.ts";
import type { System } from "./systems.ts";

const PROGRAM = fileURLToPath(new URL("./program.ts", import.meta.url));
const WAIT_MS_MAX = 120_000;
const POLL_MS = 100;
const WARM_UP_TASKS = 20;

type Host = ProgramProcess<Commands, Replies>;

/** Where a deployment runs. */
export interface Site {
  readonly system: System;
  readonly server: DistantServer;
  readonly link: Link;
  /** The distance at which trips are counted. */
  readonly roundTripMs: number;
  readonly signal: AbortSignal;
}

/** The producer and the workers of one system. Their processes start when they are needed. */
export class Deployment implements AsyncDisposable {
  readonly site: Site;
  readonly #hosts = new Map<string, Host>();
  readonly #onAbort = () => void this.#endProcesses();
  #purpose: Purpose = "latency";
  #workers = 0;

  constructor(site: Site) {
    this.site = site;
    site.signal.addEventListener("abort", this.#onAbort);
  }

  /** Leaves a producer and so many workers open and warm, at no distance. */
  async prepare(purpose: Purpose, workers: number): Promise<void> {
    this.site.link.setDistance(0);
    if (purpose === this.#purpose && workers === this.#workers) return;
    await this.close();
    this.#purpose = purpose;
    while (this.#workers < workers) await this.addWorker({ installs: this.#workers === 0 });
    await this.openProducer();
    const count = purpose === "latency" ? WARM_UP_TASKS : 1;
    await this.send({ durationsMs: Array(count).fill(0), everyMs: 25 });
    await this.takeRuns(count);
  }

  async addWorker({ installs = false } = {}): Promise<void> {
    // A process can launch DBOS only once at a time.
    const host = this.#host(`workers-${this.site.system.client === "dbos" ? this.#workers : 0}`);
    this.#workers += 1;
    await host.ask("addWorker", { ...this.#setup, installs }, WAIT_MS_MAX);
  }

  async openProducer(): Promise<void> {
    await this.#host("producer").ask("openProducer", this.#setup, WAIT_MS_MAX);
  }

  send(command: Commands["send"] = {}): Promise<Span> {
    return this.#host("producer").ask("send", command, WAIT_MS_MAX);
  }

  /** Waits for exactly so many further runs of the handler, and returns them by their start. */
  async takeRuns(count: number): Promise<readonly Span[]> {
    const runs: Span[] = [];
    const deadline = monotonicMs() + WAIT_MS_MAX;
    while (runs.length < count && monotonicMs() < deadline) {
      await sleep(POLL_MS, undefined, { signal: this.site.signal });
      runs.push(...(await this.#askAll("takeRuns")).flat());
    }
    if (runs.length !== count) throw new Error(`${runs.length} of ${count} handlers ran.`);
    return runs.sort((a, b) => a.from - b.from);
  }

  /** Puts the server at its distance. */
  moveAway({ stepped = true } = {}): void {
    this.site.link.setDistance(this.site.roundTripMs, { stepped });
  }

  /** Waits for so many round trips, and then until a step has just begun. */
  async rest(trips: number): Promise<void> {
    const { link, roundTripMs, signal } = this.site;
    const now = monotonicMs();
    // A timer can fire a millisecond early.
    await sleep(link.nextStepAt(now + trips * roundTripMs) - now + 2, undefined, { signal });
  }

  /** Closes the producer and the workers, at no distance. Their processes stay. */
  async close(): Promise<void> {
    this.site.link.setDistance(0);
    await this.#askAll("close");
    this.#workers = 0;
  }

  /** Replaces the process of the producer or the first worker, which must be closed. */
  async restart(name: "producer" | "workers-0"): Promise<void> {
    await this.#hosts.get(name)?.end();
    this.#hosts.delete(name);
    // It answers once it has loaded its code.
    await this.#host(name).ask("close", {}, WAIT_MS_MAX);
  }

  async #endProcesses(): Promise<void> {
    await Promise.all([...this.#hosts.values()].map((host) => host.end()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.site.signal.removeEventListener("abort", this.#onAbort);
    await this.#endProcesses();
  }

  get #setup(): Setup {
    const { server, system } = this.site;
    return { url: server.url, purpose: this.#purpose, checkout: system.checkout };
  }

  #askAll<Name extends "takeRuns" | "close">(name: Name): Promise<Replies[Name][]> {
    return Promise.all([...this.#hosts.values()].map((host) => host.ask(name, {}, WAIT_MS_MAX)));
  }

  #host(name: string): Host {
    this.site.signal.throwIfAborted();
    const host: Host =
      this.#hosts.get(name) ?? new ProgramProcess(nodeProgram(this.site.system.client, PROGRAM));
    this.#hosts.set(name, host);
    return host;
  }
}
