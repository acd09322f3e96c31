import { relative } from "node:path";
import { type Command, Option } from "commander";
import type { Cli, GlobalOptions } from "../cli.ts";
import { initProject } from "../init-project.ts";

const EXAMPLES = `
Overwrites no file: package.json and .gitignore get missing entries, other files stay. The
language follows from the existing files; an empty folder gets TypeScript.

Examples:
  $ etask init
  $ etask init shop --js
`;

interface InitOptions extends GlobalOptions {
  readonly ts?: boolean;
  readonly js?: boolean;
}

/** Adds `etask init`. */
export function addInit(program: Command, cli: Cli): void {
  program
    .command("init")
    .summary("write a small working project")
    .description("Writes a task, a program that enqueues it, and what they need.")
    .argument("[folder]", "a new or empty folder, or a project (default: this folder)")
    .addOption(new Option("--ts", "in TypeScript").conflicts("js"))
    .option("--js", "in JavaScript")
    .addHelpText("after", EXAMPLES)
    .action((folder: string | undefined, _options, command: Command) =>
      init(cli, folder, command.optsWithGlobals<InitOptions>()),
    );
}

async function init({ output }: Cli, where = ".", { ts, js }: InitOptions): Promise<void> {
  const report = await initProject(where, ts ? "ts" : js ? "js" : undefined);
  if (output.json) {
    output.record(report);
    return;
  }
  const { folder, files, next } = report;
  for (const [path, fate] of Object.entries(files)) {
    output.line(`${(fate === "kept" ? "left alone" : fate).padEnd(10)}  ${path}`);
  }
  const place = relative("", folder);
  output.line(`Next${place === "" ? "" : `, in ${place}`}:`);
  for (const command of next.slice(0, -1)) output.line(`  ${command}`);
  output.line("and in another terminal there:");
  output.line(`  ${next.at(-1)}`);
}
