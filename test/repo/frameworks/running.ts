import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { wordsOf } from "../docs/commands.ts";
import { startInShell } from "../docs/shell.ts";
import { type Running, start } from "../docs/terminal.ts";

/** Servers and workers take long to start on a busy machine. */
export const POLLING = { timeout: HANG_MS };

/** Commands that a generated project has installed itself, by their paths in `node_modules`. */
const INSTALLED: Readonly<Record<string, string>> = {
  etask: "etask/dist/cli/main.js",
  nest: "@nestjs/cli/bin/nest.js",
  next: "next/dist/bin/next",
  "react-router": "@react-router/dev/bin.cjs",
  "react-router-serve": "@react-router/serve/bin.cjs",
  "svelte-check": "svelte-check/bin/svelte-check",
  vite: "vite/bin/vite.js",
  vitest: "vitest/vitest.mjs",
};

/** The words of a command, or a line for the shell. */
type Command = readonly string[] | string;

/** Programs that a reader started in one folder, each in a terminal of its own. */
export class Terminals implements AsyncDisposable {
  readonly #folder: string;
  readonly #env: Readonly<Record<string, string>>;
  readonly #programs: (Running & { readonly said: string[] })[] = [];

  constructor(folder: string, env: Readonly<Record<string, string>> = {}) {
    this.#folder = folder;
    this.#env = env;
  }

  /** Starts a program that goes on until {@link stop}. */
  start(command: Command): void {
    const said: string[] = [];
    const program = this.#begin(command);
    program.lines.on("line", (line) => said.push(line));
    this.#programs.push({ ...program, said });
  }

  /** Runs a program to its end, and returns what it said. Fails when the program does. */
  async run(command: Command): Promise<string> {
    const { lines, ended } = this.#begin(command);
    let said = "";
    for await (const line of lines) said += `${line}\n`;
    expect(await ended, said).toBe(0);
    return said;
  }

  /** All that the programs have said. */
  get text(): string {
    return this.#programs.flatMap(({ said }) => said).join("\n");
  }

  /** Resolves when the server that was started answers. */
  async answers(url: string): Promise<void> {
    const status = () =>
      fetch(`${url}/tasks/unknown`).then(
        (answer) => (answer.status === 404 ? 404 : `${answer.status}\n${this.text}`),
        (error) => `${error}\n${this.text}`,
      );
    await expect.poll(status, POLLING).toBe(404);
  }

  /** Sends SIGTERM to all, as a deployment does, and returns their exit codes. */
  async stop(): Promise<readonly (number | null)[]> {
    for (const { kill } of this.#programs) kill("SIGTERM");
    return Promise.all(this.#programs.map(({ ended }) => ended));
  }

  /** As `npx` would: the project's own command, or else one that {@link start} knows. */
  #begin(command: Command): Running {
    if (typeof command === "string") return startInShell(command, this.#folder, this.#env);
    const [name = "", ...args] = command;
    if (name === "npm" && args[0] === "run") return this.#beginScript(args.slice(1));
    const installed = join(this.#folder, "node_modules", INSTALLED[name] ?? "none");
    const program = existsSync(installed) ? installed : name;
    return start([program, ...args], this.#folder, this.#env);
  }

  /** Without npm and its shell, which would not forward signals. */
  #beginScript([name = "", ...args]: readonly string[]): Running {
    const { scripts } = JSON.parse(readFileSync(join(this.#folder, "package.json"), "utf8"));
    const [words = []] = wordsOf(scripts[name]);
    return this.#begin([...words, ...args.filter((arg) => arg !== "--")]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { kill } of this.#programs) kill("SIGKILL");
    await Promise.all(this.#programs.map(({ ended }) => ended));
  }
}

/** Enqueues a task by the routes that all servers of the page have, and waits for its end. */
export async function tryRoutes(url: string, terminals: Terminals): Promise<void> {
  await terminals.answers(url);
  const enqueued = await fetch(`${url}/photos/cat.jpg`, { method: "POST" });
  expect(enqueued.status, terminals.text).toBe(202);
  const { id } = (await enqueued.json()) as { id: string };
  const task = () => fetch(`${url}/tasks/${id}`).then((response) => response.json());
  await expect.poll(task, POLLING).toEqual({ state: "succeeded" });
}
