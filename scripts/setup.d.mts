import type { SpawnOptions } from "node:child_process";

/** The folder of the repository. */
export const ROOT: string;

/** An error whose message is for the user and is printed without a stack trace. */
export class Refusal extends Error {}

/**
 * Installs the packages of a folder that has its own lock file, when they are missing or older than
 * that. `what` names them for the user; `options` are for npm.
 */
export function installIn(
  folder: string,
  what: string,
  ...options: readonly string[]
): Promise<void>;

/** Modification time of a file in milliseconds; 0 if it does not exist. */
export function modifiedMs(path: string): number;

/** Runs a program in the repository, connected to this terminal; resolves to its exit code. */
export function run(
  program: string,
  args: readonly string[],
  options?: SpawnOptions,
): Promise<number | string>;

/** Runs a program of a package in node_modules with this version of Node. */
export function runModule(
  script: string,
  args: readonly string[],
  options?: SpawnOptions,
): Promise<number | string>;

/** Prints one line. */
export function say(line: string): void;

/** Runs a script's main function; if it throws, prints the reason and fails. */
export function runMain(main: () => Promise<void>): Promise<void>;
