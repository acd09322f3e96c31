/** The programs of the cluster during the example. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { createInterface, type Interface } from "node:readline";
import { fileURLToPath } from "node:url";

const LEASH = ["--import", new URL("./leash.mjs", import.meta.url).href];

/** A program in its own process. */
export class Program {
  /** Resolves when the process has ended and all its output was read. */
  readonly ended: Promise<unknown>;
  readonly #process: ChildProcess;
  readonly #lines: Interface;
  readonly #said: string[] = [];

  constructor(file: string, args: readonly string[], env: NodeJS.ProcessEnv) {
    this.#process = fork(fileURLToPath(new URL(file, import.meta.url)), args, {
      execArgv: file.endsWith(".ts") ? [...process.execArgv, ...LEASH] : LEASH,
      env: { ...process.env, ...env },
      stdio: ["ignore", "pipe", "inherit", "ipc"],
    });
    this.#lines = createInterface({ input: this.#process.stdout as NodeJS.ReadableStream });
    this.#lines.on("line", (line) => this.#said.push(line));
    this.ended = once(this.#process, "close");
  }

  get pid(): number | undefined {
    return this.#process.pid;
  }

  /** Waits for a line of its output. */
  async says(pattern: RegExp): Promise<RegExpExecArray> {
    for (;;) {
      const found = this.#said.map((line) => pattern.exec(line)).find((match) => match !== null);
      if (found) return found;
      const ended = this.ended.then(() => Promise.reject(new Error(`It ended before ${pattern}.`)));
      await Promise.race([once(this.#lines, "line"), ended]);
    }
  }

  /** Sends a signal and waits for the end. No effect on an ended process. */
  async end(signal: NodeJS.Signals): Promise<void> {
    this.#process.kill(signal);
    await this.ended;
  }
}
