/**
 * Handles a deploy that deletes a running worker's working directory or its installed etask
 * package. Programs may then fail to start, which is the fault of this worker and not of the task.
 */
import { existsSync } from "node:fs";
import { packageFolder } from "../../base/package-folder.ts";
import { asWorkerTrouble } from "../../task/define/task-kind.ts";
import { CommandNotFoundError, isUnstartable } from "./command-errors.ts";

/** @throws CommandNotFoundError if the directory was deleted before Node had cached its path. */
export function workingDirectory(): string {
  try {
    return process.cwd();
  } catch (cause) {
    throw new CommandNotFoundError("The worker's working directory does not exist.", { cause });
  }
}

/**
 * Rethrows `error`. If a program could not start and one of those folders is gone, the error is
 * first marked as a problem of the worker.
 */
export function blameDeletedFolder(error: unknown): never {
  throw isUnstartable(error) && areFoldersGone() ? asWorkerTrouble(error) : error;
}

function areFoldersGone(): boolean {
  try {
    return !existsSync(workingDirectory()) || !existsSync(packageFolder());
  } catch (error) {
    // A bundle may have no installed package.
    return error instanceof CommandNotFoundError;
  }
}
