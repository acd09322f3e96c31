/** What happens before every command: `--env-file` is loaded, and `--app` gets its default. */
import type { Command } from "commander";
import type { Cli, GlobalOptions } from "./cli.ts";
import { loadEnvFiles } from "./env-file.ts";
import { findRecordedApp } from "./recorded-app.ts";

const WITHOUT_APP = ["init", "completion"];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the file that is wrong. */
export async function applyGlobalOptions(
  cli: Cli,
  program: Command,
  command: Command,
): Promise<void> {
  const { envFile = [], store, app } = program.opts<GlobalOptions>();
  // Under `--watch` the child loads them. Inherited values would hide an edit of the files.
  if (!command.opts().watch) {
    for (const warning of await loadEnvFiles(envFile, cli.env)) cli.output.note(warning);
  }
  if (store !== undefined || app !== undefined || WITHOUT_APP.includes(command.name())) return;
  for (const [name, value] of Object.entries(findRecordedApp() ?? {})) {
    program.setOptionValue(name, value);
  }
}

/**
 * `etask worker --env-file A B` takes a list; compat(api). Elsewhere, a list would swallow the
 * command's name or arguments.
 */
export function allowListOfEnvFiles(program: Command, args: readonly string[]): void {
  const isValue = (index: number) => ["--store", "--app"].includes(args[index - 1] ?? "");
  const command = args.find((word, index) => !word.startsWith("-") && !isValue(index));
  const option = program.options.find(({ long }) => long === "--env-file");
  if (option && command === "worker") option.variadic = true;
}
