/** The folders from which this process runs. A deploy may delete them under it. */
import { existsSync } from "node:fs";
import { packageFolder } from "../../base/package-folder.ts";
import { asWorkerTrouble } from "../../task/define/task-kind.ts";
import { CommandNotExecutableError, CommandNotFoundError } from "./command-errors.ts";

/** @throws CommandNotFoundError if the directory was deleted before Node had cached its path. */
export function workingDirectory(): string {
  try {
    return process.cwd();
  } catch (cause) {
    throw new CommandNotFoundError("The worker's working directory does not exist.", { cause });
  }
}

/** Throws `error`. If a program cannot start because these folders are gone, blames the worker. */
export function blameDeletedFolder(error: unknown): never {
  const isUnstarted =
    error instanceof CommandNotFoundError || error instanceof CommandNotExecutableError;
  throw isUnstarted && areFoldersGone() ? asWorkerTrouble(error) : error;
}

function areFoldersGone(): boolean {
  try {
    return !existsSync(workingDirectory()) || !existsSync(packageFolder());
  } catch (error) {
    // A bundle may have no installed package.
    return error instanceof CommandNotFoundError;
  }
}
