import { relative } from "node:path";
import { type Command, Option } from "commander";
import type { Cli, GlobalOptions } from "../cli.ts";

const EXAMPLES = `
Never overwrites a file; it only adds missing entries to package.json and .gitignore. The
language is detected from existing files; an empty folder gets TypeScript. package.json then
names the app module and the env files, so that commands need no --app or --env-file.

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
    .summary("create a starter project")
    .description("Creates a starter project: a task, a script that enqueues it, and config files.")
    .argument("[folder]", "a new folder or an existing project (default: current folder)")
    .addOption(new Option("--ts", "use TypeScript").conflicts("js"))
    .option("--js", "use JavaScript")
    .addHelpText("after", EXAMPLES)
    .action((folder: string | undefined, _options, command: Command) =>
      init(cli, folder, command.optsWithGlobals<InitOptions>()),
    );
}

async function init({ output }: Cli, where = ".", { ts, js }: InitOptions): Promise<void> {
  const { initProject } = await import("../init-project.ts");
  const report = await initProject(where, ts ? "ts" : js ? "js" : undefined);
  if (output.json) {
    output.record(report);
    return;
  }
  const { folder, files, next } = report;
  for (const [path, fate] of Object.entries(files)) {
    output.line(`${(fate === "kept" ? "unchanged" : fate).padEnd(10)}  ${path}`);
  }
  const location = relative("", folder);
  output.line(`Next${location === "" ? "" : `, in ${location}`}:`);
  for (const command of next.slice(0, -1)) output.line(`  ${command}`);
  output.line("Then, in a second terminal in the same folder:");
  output.line(`  ${next.at(-1)}`);
}
