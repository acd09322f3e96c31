/** One process of a run as its parent sees it, through all of its lives. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { createWriteStream } from "node:fs";
import { join } from "node:path";
import { systemClock } from "../../src/base/time/clock.ts";
import type { Command, Notice, Role, Setup } from "./program.ts";

/** More orders than any life of a process makes. */
const ORDERS_MAX = 100_000;
const LIVES_MAX = 1_000;
const DAZED_MS = 2_000;

/** What all lives of an actor share. */
export interface ActorOptions {
  readonly name: string;
  /** Its index among the actors. */
  readonly index: number;
  readonly role: Role;
  readonly store: string;
  readonly directory: string;
  readonly seed: number;
  readonly service: string;
  readonly port: number;
  /** The program of each life, until an upgrade. */
  readonly program: URL;
}

/** Starts, stops and disturbs one process. */
export class Actor implements AsyncDisposable {
  readonly name: string;
  /** Its role from the next life on. */
  role: Role;
  readonly #options: ActorOptions;
  #child: ChildProcess | undefined;
  #heard = new Map<Notice, PromiseWithResolvers<void>>();
  #lives = 0;
  #skewMs = 0;
  #frozen = false;
  #thawedAt = Number.NEGATIVE_INFINITY;
  /** The unexpected ends of its lives. */
  readonly accidents: string[] = [];
  #expected = false;
  /** Whether the program has asked to be restarted after its end. */
  #again = false;
  #program: URL;

  constructor(options: ActorOptions) {
    this.#options = options;
    this.#program = options.program;
    this.name = options.name;
    this.role = options.role;
  }

  get alive(): boolean {
    const child = this.#child;
    return child !== undefined && child.exitCode === null && child.signalCode === null;
  }

  /** Its process id. @throws when it is dead. */
  get pid(): number {
    const pid = this.alive ? this.#child?.pid : undefined;
    if (pid === undefined) throw new Error(`${this.name} is dead.`);
    return pid;
  }

  get frozen(): boolean {
    return this.#frozen;
  }

  /** Whether it is frozen, or was a moment ago: it may not know yet what it has lost. */
  get dazed(): boolean {
    return this.#frozen || systemClock.monotonic() < this.#thawedAt + DAZED_MS;
  }

  get lives(): number {
    return this.#lives;
  }

  /** Starts a new life, unless it is running. */
  start(): void {
    if (this.alive) return;
    const { name, index, directory, seed, service, port } = this.#options;
    const { role } = this;
    this.#lives += 1;
    this.#expected = false;
    this.#again = false;
    this.#frozen = false;
    const life = `${name}.${this.#lives}`;
    // PostgreSQL may still hold connections of the previous life.
    const store = this.#options.store.replace(
      `application_name=${name}`,
      `application_name=${life}`,
    );
    const firstOrder = (index * LIVES_MAX + this.#lives) * ORDERS_MAX;
    const setup: Setup = {
      ...{ name: life, role, store, directory, seed, service, port, firstOrder },
      skewMs: this.#skewMs,
    };
    const child = fork(this.#program, [JSON.stringify(setup)], {
      execArgv: [],
      stdio: ["ignore", "pipe", "pipe", "ipc"],
    });
    this.#child = child;
    const said = createWriteStream(join(directory, `${life}.out`));
    child.stdout?.pipe(said);
    child.stderr?.pipe(said);
    this.#heard = new Map([
      ["ready", Promise.withResolvers<void>()],
      ["quiet", Promise.withResolvers<void>()],
      ["settled", Promise.withResolvers<void>()],
    ]);
    child.on("message", (notice: Notice) => {
      // If somebody else ends it, that caller decides whether to restart it.
      if (notice === "again") this.#again = !this.#expected;
      this.#heard.get(notice)?.resolve();
    });
    child.once("exit", (code, signal) => {
      const expected = this.#expected || this.#again;
      if (!expected) this.accidents.push(`${life} ended with ${code ?? signal}`);
      for (const { resolve } of this.#heard.values()) resolve();
      if (this.#again) this.start();
    });
  }

  /** Resolves when this life is ready or has ended. */
  async ready(): Promise<void> {
    await this.#heard.get("ready")?.promise;
  }

  /**
   * Lets it start nothing new; resolves when everything under way has ended, or the process has.
   */
  async quiet(): Promise<void> {
    if (!this.alive) return;
    this.#tell({ kind: "quiet" });
    await this.#heard.get("quiet")?.promise;
  }

  /** Resolves when all its waits for ends of tasks have been answered. */
  async settled(): Promise<void> {
    if (!this.alive) return;
    this.#tell({ kind: "settle" });
    await this.#heard.get("settled")?.promise;
  }

  /** SIGKILL. */
  async kill(): Promise<void> {
    await this.#end(() => this.#child?.kill("SIGKILL"));
  }

  /** SIGKILL, then a new life. */
  async restart(): Promise<void> {
    await this.kill();
    this.start();
    await this.ready();
  }

  /** Uses another program from the next life on. */
  async upgrade(program: URL): Promise<void> {
    if (program === this.#program) return;
    await this.stop();
    this.#program = program;
  }

  /** Stops it like a program that is told to end. */
  async stop(): Promise<void> {
    await this.#end(() => {
      if (this.role.kind === "agent") this.#child?.kill("SIGTERM");
      else this.#tell({ kind: "stop" });
    });
  }

  /** Resets the connections of all callers of its agent. */
  resetCallers(): void {
    this.#tell({ kind: "reset" });
  }

  /** SIGSTOP. */
  freeze(): void {
    if (this.alive) this.#frozen = this.#child?.kill("SIGSTOP") ?? false;
  }

  /** SIGCONT. */
  thaw(): void {
    this.#frozen = false;
    this.#thawedAt = systemClock.monotonic();
    if (this.alive) this.#child?.kill("SIGCONT");
  }

  /** Sets its wall clock forward or back, for this life and the next ones. */
  skew(ms: number): void {
    this.#skewMs = ms;
    this.#tell({ kind: "skew", ms });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }

  async #end(order: () => void): Promise<void> {
    const child = this.#child;
    if (!child || !this.alive) return;
    this.#expected = true;
    this.#again = false;
    const exited = once(child, "exit");
    order();
    await exited;
  }

  #tell(command: Command): void {
    if (this.#child?.connected) this.#child.send(command, () => {});
  }
}
