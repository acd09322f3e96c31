/** The exit code of the commands that wait for a task or follow it. */
import type { TaskView } from "../index.ts";
import { isFinal } from "../task/records/state.ts";
import type { Cli } from "./cli.ts";
import { EXIT } from "./failure.ts";

/** If the task has ended without success, says so and makes the command exit with 1. */
export function reportEnd(cli: Cli, id: string, state: TaskView["state"] | undefined): void {
  if (state === undefined || state === "succeeded" || !isFinal(state)) return;
  cli.output.note(`Task ${id} has ended: ${state}.`, { state });
  cli.exitCode = EXIT.failed;
}
