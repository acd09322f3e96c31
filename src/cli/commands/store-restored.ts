/**
 * The commands for a store that has lost writes, because it was restored from a backup or has
 * failed over. Tasks that ran during the lost time look unfinished, and would run again.
 *
 * An operator uses the commands in this order. `etask store restored` records the loss, and with
 * `--pause` pauses all queues. `etask store review` lists the tasks that may be repeated. `etask
 * store resume` ends the pauses. This file parses the flags and prints; `RestoredStore` and
 * `reviewLoss` do the work.
 */

import type { Command } from "commander";
import { type Paused, RestoredStore } from "../../app/restore/restored.ts";
import { type Repeatable, reviewLoss } from "../../app/restore/review.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { counted } from "../../base/text/counted.ts";
import { lostWritesText } from "../../base/text/lost-writes.ts";
import type { Store } from "../../index.ts";
import { openCopyTarget } from "../../store/open-store.ts";
import { parseStoreUrl, redactStoreUrl } from "../../store/store-url.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { type Cli, type GlobalOptions, storeChoiceOf, storeUrlOf, withStore } from "../cli.ts";

const DRY_RUN = "show what would happen, and change nothing";

const COLUMNS = ["KIND", "ID", "NAME", "QUEUE", "STATE", "AT MOST ONCE"];
/** Rows that are printed together, so that their columns are aligned. */
const ROWS_AT_ONCE = 1_000;

const RESTORED_HELP = `
Run it after you have restored a backup, before workers and Beats connect. With --pause, no task
starts until you run etask store resume. It reads all tasks, and is safe to repeat.

Examples:
  $ etask store restored --pause
  $ etask store restored --pause --store embedded:/var/lib/etask
  $ etask store restored --copy --store postgres://staging/shop
`;

const REVIEW_HELP = `
Lists the atMostOnce tasks that were unfinished and due when the store lost writes, and the
schedules that will start such a task for that time. Each may have run already. The command reads
all tasks, and changes nothing.

Examples:
  $ etask store review
  $ etask store review --all --json
`;

const RESUME_HELP = `
Queues that somebody else has paused stay paused, and so do the schedules of a copy.

Examples:
  $ etask store resume
`;

const IN_USE =
  "A Beat is using this store already, so tasks may have run again. Run this command before " +
  "workers and Beats connect.";

interface RestoreOptions extends GlobalOptions {
  readonly dryRun?: boolean;
  readonly pause?: boolean;
  readonly copy?: boolean;
  readonly all?: boolean;
}

/** Adds the commands to `etask store`. */
export function addRestoreCommands(group: Command, cli: Cli): void {
  const action = (run: typeof restored) => async (_options: unknown, command: Command) => {
    const options = await storeChoiceOf(cli, command.optsWithGlobals<RestoreOptions>());
    const url = storeUrlOf(cli, options);
    if (await isEmptySchema(cli, url)) throw emptyStore(url);
    // With `addsNothing`, a mistyped directory does not become a store.
    await withStore(cli, { ...options, addsNothing: true }, async (store) => {
      if (!(await new RestoredStore(store, cli).wasUsed())) throw emptyStore(url);
      await run(cli, store, options);
    });
  };
  group
    .command("restored")
    .description("Records that the store was restored from a backup, and has lost writes.")
    .option("--pause", "pause all queues for a review")
    .option("--copy", "for a copy: pause queues and schedules, and drop the agents' addresses")
    .option("--dry-run", DRY_RUN)
    .addHelpText("after", RESTORED_HELP)
    .action(action(restored));
  group
    .command("review")
    .description("Lists the atMostOnce tasks that a failover or restore may repeat.")
    .option("--all", "also list tasks without atMostOnce, such as workflows")
    .addHelpText("after", REVIEW_HELP)
    .action(action(review));
  group
    .command("resume")
    .description("Resumes the queues that were paused for a review, and dismisses the finding.")
    .option("--dry-run", DRY_RUN)
    .addHelpText("after", RESUME_HELP)
    .action(action(resume));
}

/**
 * Whether the URL names an empty PostgreSQL schema. This is checked without opening the store,
 * which would create its tables and so make a later `pg_restore` fail.
 */
async function isEmptySchema({ clock, random }: Cli, url: string): Promise<boolean> {
  const location = parseStoreUrl(url);
  if (location.driver !== "postgres") return false;
  await using schema = await openCopyTarget(location, { clock, random });
  return (await schema.state(META_KEY)).is === "empty";
}

function emptyStore(url: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `The store ${redactStoreUrl(url)} is empty. Restore the backup first, or name the restored ` +
      "store with --store URL, including its schema or namespace.",
  );
}

async function restored(cli: Cli, store: Store, options: RestoreOptions): Promise<void> {
  const { output } = cli;
  const { dryRun = false, copy = false } = options;
  const steps = new RestoredStore(store, cli, dryRun);
  const say = (line: string) => output.json || output.line(line);
  const sayPaused = (noun: string, all: readonly Paused[]) => {
    const verb = dryRun ? "Would pause" : "Paused";
    for (const { name, changed } of all) {
      say(changed ? `${verb} ${noun} ${name}.` : `The ${noun} ${name} is paused already.`);
    }
  };
  say(`store ${redactStoreUrl(storeUrlOf(cli, options))}`);
  if (copy) await steps.requireUnused();
  // The pauses come first, in case a worker connects too early.
  const queues = options.pause || copy ? await steps.pauseQueues() : [];
  sayPaused("queue", queues);
  const schedules = copy ? await steps.pauseSchedules() : [];
  sayPaused("schedule", schedules);
  const agents = copy ? await steps.dropAgents() : [];
  for (const name of agents) {
    say(`${dryRun ? "Would drop" : "Dropped"} the address of agent ${name}.`);
  }
  const { loss, isInUse } = await steps.record();
  say(`${dryRun ? "Would record" : "Recorded"} that ${lostWritesText(loss)}.`);
  if (isInUse) output.note(IN_USE);
  // An orphan is a task that is stored as running, but that no live worker has.
  const orphans = await steps.relistOrphans();
  if (orphans > 0) say(`Marked ${counted(orphans, "running task")} without a worker for rescue.`);
  if (output.json) {
    const from = loss.from ? new Date(loss.from) : undefined;
    output.record({ from, until: new Date(loss.at), queues, schedules, agents, dryRun });
  } else if (!dryRun) {
    output.line("List the tasks that may run again: etask store review");
    if (queues.length > 0) output.line("Then resume the queues: etask store resume");
  }
}

async function review({ output }: Cli, store: Store, { all }: RestoreOptions): Promise<void> {
  const found = await reviewLoss(store);
  if (!found) {
    return output.note("No loss is recorded. After a restore, run: etask store restored --pause");
  }
  output.note(`It is recorded that ${lostWritesText(found.loss)}.`);
  const addRows = output.growingTable();
  const rows: string[][] = [];
  const kinds = new Set<Repeatable["kind"]>();
  let others = 0;
  for await (const page of found.pages) {
    for (const item of page) {
      const { kind, id, name, queue, state, atMostOnce } = item;
      if (!all && atMostOnce === "no") {
        others += 1;
        continue;
      }
      kinds.add(kind);
      if (output.json) output.record(item);
      else rows.push([kind, id, name, queue, state, atMostOnce]);
    }
    if (rows.length >= ROWS_AT_ONCE) addRows(COLUMNS, rows.splice(0));
  }
  addRows(COLUMNS, rows);
  if (kinds.size === 0) output.note(`No ${all ? "" : "atMostOnce "}task was unfinished and due.`);
  if (kinds.has("task")) {
    output.note(
      "Check what each has done. If its work is done: etask tasks resolve ID --result JSON",
    );
  }
  if (kinds.has("schedule")) {
    output.note("If a schedule must not repeat its runs: etask schedules pause NAME");
  }
  if (others > 0) {
    output.note(
      `${counted(others, "other task")} may run again, and a workflow may start its atMostOnce ` +
        "steps again. To list them, add --all.",
    );
  }
  if (found.loss.dismissed === undefined) output.note("When you are done: etask store resume");
}

async function resume(cli: Cli, store: Store, { dryRun = false }: RestoreOptions): Promise<void> {
  const { output } = cli;
  const result = await new RestoredStore(store, cli, dryRun).resumeQueues();
  if (output.json) return output.record({ ...result, dryRun });
  const { resumed, stillPaused, dismissed } = result;
  for (const name of resumed) output.line(`${dryRun ? "Would resume" : "Resumed"} queue ${name}.`);
  if (resumed.length === 0) output.line("No queue is paused for a review.");
  for (const name of stillPaused) {
    output.line(`The queue ${name} has another pause. To end it: etask queues resume ${name}`);
  }
  if (dismissed) output.line("Dismissed the finding about lost writes.");
}
