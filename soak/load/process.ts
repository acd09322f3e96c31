/** One process under load, as its parent sees it. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { within } from "../../src/base/async/within.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import type { Command, Notice, Setup } from "./program.ts";

const PROGRAM = new URL("./program.ts", import.meta.url);
const ANSWER_MS_MAX = 30_000;
const STOP_MS_MAX = 60_000;

/** Starts, measures and stops the process. */
export class LoadProcess {
  readonly name: string;
  readonly #child: ChildProcess;
  readonly #ended: Promise<undefined>;
  #answer: PromiseWithResolvers<Notice> = Promise.withResolvers();
  #expected = false;

  private constructor(setup: Setup, onAccident: (what: string) => void) {
    this.name = setup.name;
    const child = fork(PROGRAM, [JSON.stringify(setup)], {
      execArgv: ["--expose-gc"],
      stdio: ["ignore", "inherit", "inherit", "ipc"],
    });
    this.#child = child;
    child.on("message", (notice: Notice) => this.#answer.resolve(notice));
    this.#ended = once(child, "exit").then(([code, signal]) => {
      if (!this.#expected) onAccident(`${setup.name} ended with ${code ?? signal}`);
      return undefined;
    });
  }

  /** Resolves when the process is ready. */
  static async start(setup: Setup, onAccident: (what: string) => void): Promise<LoadProcess> {
    const process = new LoadProcess(setup, onAccident);
    await process.#answered(ANSWER_MS_MAX);
    return process;
  }

  /** Its own measurements; `undefined` if it has ended or does not answer. */
  async measure(): Promise<Readonly<Record<string, number>> | undefined> {
    if (!this.#child.connected) return undefined;
    this.#answer = Promise.withResolvers();
    this.#tell("measure");
    const values = await this.#answered(ANSWER_MS_MAX);
    return typeof values === "object" ? values : undefined;
  }

  /** Stops it after it has finished its work. */
  async stop(): Promise<void> {
    this.#expected = true;
    this.#tell("stop");
    await within(this.#ended, { ms: STOP_MS_MAX, clock: systemClock });
    await this.kill();
  }

  /** SIGKILL. */
  async kill(): Promise<void> {
    this.#expected = true;
    this.#child.kill("SIGKILL");
    await this.#ended;
  }

  #tell(command: Command): void {
    if (this.#child.connected) this.#child.send(command, () => {});
  }

  #answered(ms: number): Promise<Notice | undefined> {
    return within(Promise.race([this.#answer.promise, this.#ended]), { ms, clock: systemClock });
  }
}
