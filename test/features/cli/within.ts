import { Readable } from "node:stream";
import type { Command } from "commander";
import { type Clock, systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import type { Cli } from "../../../src/cli/cli.ts";
import { Output } from "../../../src/cli/output.ts";
import { createProgram, runCli } from "../../../src/cli/program.ts";

/** What a command said, and with which code it would have ended the process. */
export interface Said {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs the command line within this process: for what needs neither signals nor a terminal. */
export function within(...args: string[]): Promise<Said> {
  return withinOn(systemClock, ...args);
}

/** The same by another clock. */
export async function withinOn(clock: Clock, ...args: string[]): Promise<Said> {
  const { cli, said } = createCli(clock);
  return { code: await runCli(args, cli), ...said };
}

/** The same on a store, with lines as they are read from a process. */
export async function withinAt(store: string, ...args: string[]): Promise<Said> {
  const { cli, said } = createCli(systemClock, { ETASK_STORE: store });
  const code = await runCli(args, cli);
  return { code, stdout: said.stdout.trimEnd(), stderr: said.stderr.trimEnd() };
}

/** The same in a terminal, in which the user types `typed`. */
export async function withinTerminal(
  store: string,
  typed: string,
  ...args: string[]
): Promise<Said> {
  const { cli, said } = createCli(systemClock, { ETASK_STORE: store }, true);
  const stdin = Object.assign(Readable.from([typed]), { isTTY: true });
  return { code: await runCli(args, { ...cli, stdin }), ...said };
}

/** The same on a store; the command continues only after `onOutput` has seen what it wrote. */
export async function withinWatched(
  store: string,
  args: readonly string[],
  onOutput: (text: string) => void,
): Promise<Said> {
  const { cli, said } = createCli(systemClock, { ETASK_STORE: store }, false, onOutput);
  return { code: await runCli(args, cli), ...said };
}

/** Every command with the words that call it, groups such as `etask tasks` included. */
export function allCommands(): ReadonlyMap<string, Command> {
  const found = new Map<string, Command>();
  const add = (command: Command, before: readonly string[]) => {
    const words = [...before, command.name()];
    found.set(words.join(" "), command);
    for (const each of command.commands) add(each, words);
  };
  add(createProgram(createCli(systemClock).cli), []);
  return found;
}

function createCli(
  clock: Clock,
  env: Readonly<Record<string, string>> = {},
  isTTY = false,
  onOutput?: (text: string) => void,
): { cli: Cli; said: { stdout: string; stderr: string } } {
  const said = { stdout: "", stderr: "" };
  const stream = (name: "stdout" | "stderr") => ({
    isTTY,
    write: (text: string, written?: () => void) => {
      said[name] += text;
      onOutput?.(text);
      written?.();
      return true;
    },
  });
  const output = new Output({ stdout: stream("stdout"), stderr: stream("stderr"), env });
  const stdin = (async function* (): AsyncGenerator<string> {})();
  const world = { clock, random: systemRandom };
  return { cli: { ...world, stdin, output, env, exitCode: 0 }, said };
}
