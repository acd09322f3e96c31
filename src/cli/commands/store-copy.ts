/**
 * Defines `etask store copy`, which moves an embedded store to PostgreSQL. This file checks the two
 * URLs, opens both stores, and prints the progress and the result. `app/copy/copy-store.ts` does
 * the copying. It first marks the source folder as moved, so that no process keeps using it;
 * `--abort` removes that marker again.
 */
import type { Command } from "commander";
import type { Copy, CopyProgress } from "../../app/copy/copy-store.ts";
import { InvalidOptionsError, messageOf } from "../../base/errors.ts";
import { counted } from "../../base/text/counted.ts";
import { shownBytes } from "../../base/values/byte-size.ts";
import { openCopyTarget, openStore } from "../../store/open-store.ts";
import type { PostgresLocation } from "../../store/postgres/url.ts";
import { parseStoreUrl, redactStoreUrl, type StoreLocation } from "../../store/store-url.ts";
import { type Cli, type GlobalOptions, isMissing } from "../cli.ts";
import type { Output } from "../output.ts";

const HELP = `
Stop all workers, Beats, agents and producers first. The command marks the folder as moved, waits
until running producers have noticed, copies and verifies all records, and opens the target last.
If it is interrupted, run it again. It needs no codec keys.

Examples:
  $ etask store copy embedded:.etask postgres://shop@db:5432/shop --dry-run
  $ etask store copy embedded:.etask postgres://shop@db:5432/shop
  $ etask store copy embedded:.etask postgres://shop@db:5432/shop --abort
`;

const BAR_WIDTH = 30;

const STAGES: Readonly<Record<CopyProgress["stage"], string>> = {
  waiting: "Marked the folder as moved. Waiting until running producers have noticed.",
  copying: "Copying the records.",
  verifying: "Verifying the copy.",
};

const IN_MEMORY = "a memory: store exists only in one process";

/** Why each other kind of store cannot be the source. */
const NO_SOURCE = {
  memory: IN_MEMORY,
  postgres: "a PostgreSQL store moves only to another PostgreSQL server, with pg_dump",
  etcd: "an etcd store moves only to another etcd cluster, with a snapshot",
};

/** Why each other kind of store cannot be the target. */
const NO_TARGET = {
  memory: IN_MEMORY,
  embedded: "to move a folder, stop all processes and copy it with cp -a",
  etcd: "workflows depend on the revisions of their records, and etcd cannot set revisions",
};

interface CopyOptions extends GlobalOptions {
  readonly dryRun?: boolean;
  readonly abort?: boolean;
  readonly force?: boolean;
}

/** Adds `etask store copy`. */
export function addStoreCopy(group: Command, cli: Cli): void {
  group
    .command("copy")
    .description("Moves an embedded store with all its tasks to an empty PostgreSQL schema.")
    .argument("<from>", "the folder, as embedded:DIRECTORY")
    .argument("<to>", "the schema, as postgres://HOST:PORT/DATABASE?schema=NAME")
    .option("--dry-run", "check both stores, show what would happen, and change nothing")
    .option("--abort", "empty an unfinished copy, and lift the folder's mark")
    .option("--force", "with --abort: lift the mark even if the target is open or unreachable")
    .addHelpText("after", HELP)
    .action(async (from: string, to: string, _options, command: Command) => {
      const options = command.optsWithGlobals<CopyOptions>();
      if (options.force && !options.abort) {
        throw new InvalidOptionsError("--force applies only to --abort. Remove it.");
      }
      const location = requirePair(from, to);
      const runtime = { clock: cli.clock, random: cli.random };
      await using target = await openCopyTarget(location, runtime);
      await using source = await openStore(from, { inline: true });
      const copy = { source, target, runtime, dryRun: options.dryRun };
      await (options.abort ? abort(cli.output, copy, options) : move(cli.output, copy));
    });
}

/**
 * Checks that `from` is an existing embedded store and `to` is PostgreSQL, and returns the target.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) otherwise.
 */
function requirePair(from: string, to: string): PostgresLocation {
  const source = locationOf("FROM", from);
  const target = locationOf("TO", to);
  if (source.driver !== "embedded") {
    throw new InvalidOptionsError(
      `FROM must be embedded:DIRECTORY; got ${redactStoreUrl(from)}: ${NO_SOURCE[source.driver]}.`,
    );
  }
  if (target.driver !== "postgres") {
    throw new InvalidOptionsError(
      `TO must be a postgres:// URL; got ${redactStoreUrl(to)}: ${NO_TARGET[target.driver]}.`,
    );
  }
  if (isMissing(from)) {
    throw new InvalidOptionsError(`FROM: ${source.directory} holds no store. Check the path.`);
  }
  return target;
}

function locationOf(argument: string, url: string): StoreLocation {
  try {
    return parseStoreUrl(url);
  } catch (error) {
    throw new InvalidOptionsError(`${argument}: ${messageOf(error)}`);
  }
}

async function move(output: Output, copy: Copy): Promise<void> {
  const { copyStore } = await import("../../app/copy/copy-store.ts");
  const to = copy.target.url;
  let stage: CopyProgress["stage"] | undefined;
  const onProgress = (progress: CopyProgress) => {
    if (progress.stage !== stage) {
      stage = progress.stage;
      output.status("");
      output.note(STAGES[stage], { stage });
    }
    output.status(barOf(progress));
  };
  const size = await copyStore({ ...copy, onProgress }).finally(() => output.status(""));
  if (output.json) return output.record({ to, changed: !!size && !copy.dryRun, ...size });
  if (!size) return output.line(`The store has already moved to ${to}.`);
  const { tasks, records, bytes } = size;
  const what = `${counted(tasks, "task")} (${counted(records, "record")}, ${shownBytes(bytes)})`;
  if (copy.dryRun) return output.line(`Would copy ${what} to ${to}. Nothing was changed.`);
  output.line(`Copied ${what} to ${to}.`);
  output.line("Start all processes with that store. Keep the folder, so that forgotten ones fail.");
}

function barOf({ done, total }: CopyProgress): string {
  const share = Math.min(1, done / total);
  const bar = "█".repeat(Math.floor(share * BAR_WIDTH)).padEnd(BAR_WIDTH, "░");
  return `${bar} ${Math.floor(share * 100)}%`;
}

async function abort(output: Output, copy: Copy, { force = false }: CopyOptions): Promise<void> {
  const { abortCopy } = await import("../../app/copy/copy-store.ts");
  const wasMarked = await abortCopy(copy, { force });
  const from = copy.source.url;
  if (output.json) output.record({ wasMarked, changed: wasMarked && !copy.dryRun });
  else if (!wasMarked) output.line(`${from} is not marked as moved. Nothing was changed.`);
  else if (copy.dryRun) output.line(`Would lift the mark of ${from}. Nothing was changed.`);
  else output.line(`Lifted the mark of ${from}. Restart the processes that have seen it.`);
}
