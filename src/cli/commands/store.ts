/**
 * Defines `etask store`, and implements two of its subcommands. `upgrade` raises the store's
 * layout, the version of its key format. `repair` fixes stranded tasks, which would never start or
 * never end, such as an orphan: a task that is stored as running although no live worker has it.
 */
import type { Command } from "commander";
import { type OrphanedTask, rescueOrphans } from "../../beat/orphaned-tasks.ts";
import { findStrandedTasks } from "../../beat/stranded-tasks.ts";
import type { Store } from "../../index.ts";
import { META_KEY } from "../../task/keys/keyspace.ts";
import { FILL_DELAY_MS } from "../../task/processes/index-fill.ts";
import { addMissingEntries, dropStaleEntries } from "../../task/processes/index-repair.ts";
import { indexingStore } from "../../task/processes/indexing-store.ts";
import { LayoutMonitor } from "../../task/processes/layout-monitor.ts";
import { type LayoutUpgrade, upgradeLayout } from "../../task/processes/layout-upgrade.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { hasWholeIndex, readMeta } from "../../task/records/meta.ts";
import { type Cli, type GlobalOptions, storeChoiceOf, withStore } from "../cli.ts";
import { EXIT } from "../failure.ts";
import { addStoreCopy } from "./store-copy.ts";
import { addRestoreCommands } from "./store-restored.ts";

const EXAMPLES = `
Examples:
  $ etask store upgrade --dry-run
  $ etask store repair --dry-run
`;

const UPGRADE_HELP = `
Run it after you have upgraded etask in all processes; they can keep running. With layout 4, lists
and bulk changes read an index instead of all tasks. The command waits ${FILL_DELAY_MS / 1_000} s
until all processes know of the layout, and then reads each task once. If it is interrupted, run it
again. An event's send with tx needs layout 4 too.

Older releases cannot open the store afterwards, and there is no way back. The command refuses while
a known worker, Beat or node is older. It cannot check producers, or Beats that do not lead.

Examples:
  $ etask store upgrade --dry-run
  $ etask store upgrade
`;

const REPAIR_HELP = `
A running task that no live worker has is treated like any task of a lost worker. A delayed task
that no index lists starts now, however late that is, or fails if its spec is damaged. In layout 4,
the command also corrects the index behind lists and counts. It reads all tasks.

Examples:
  $ etask store repair --dry-run
  $ etask store repair
`;

const UNKNOWN_PROCESSES =
  "Producers, and Beats that do not lead, are not known to the store. Check that none of them " +
  "runs an older etask: it could damage tasks, and cannot open the upgraded store. If one has " +
  "run after the upgrade, stop it, and run: etask store repair";

const RAISED =
  "The layout is raised, so older releases can no longer open the store. Indexing its tasks " +
  `begins within ${FILL_DELAY_MS / 1_000} s. If you interrupt it, run this command again.`;

interface StoreOptions extends GlobalOptions {
  readonly dryRun?: boolean;
}

/** Adds `etask store`. */
export function addStore(program: Command, cli: Cli): void {
  const group = program
    .command("store")
    .summary("upgrade, repair or move the store")
    .description("Upgrades, repairs or moves the store.")
    .addHelpText("after", EXAMPLES);
  const add = (name: string, description: string, help: string, run: typeof upgrade) =>
    group
      .command(name)
      .description(description)
      .option("--dry-run", "show what would happen, and change nothing")
      .addHelpText("after", help)
      .action(async (_options, command: Command) => {
        const options = await storeChoiceOf(cli, command.optsWithGlobals<StoreOptions>());
        // With `addsNothing`, a mistyped directory does not become a store.
        await withStore(cli, { ...options, addsNothing: true }, (store) =>
          run(cli, store, options),
        );
      });
  add("upgrade", "Raises the store's layout to the newest one.", UPGRADE_HELP, upgrade);
  addStoreCopy(group, cli);
  add("repair", "Repairs tasks that would never start, end or be listed.", REPAIR_HELP, repair);
  addRestoreCommands(group, cli);
}

async function upgrade(cli: Cli, store: Store, options: StoreOptions): Promise<void> {
  const { output, clock } = cli;
  let hasBegun = false;
  const onProgress = (tasks: number) => {
    if (!hasBegun) output.note(RAISED);
    hasBegun = true;
    if (tasks > 0) output.status(`Indexing: ${tasks.toLocaleString("en")} tasks so far.`);
  };
  const result = await upgradeLayout(store, { dryRun: options.dryRun, clock, onProgress }).finally(
    () => output.status(""),
  );
  if (output.json) output.record(result ?? { changed: false, older: [] });
  else for (const line of upgradeLines(result)) output.line(line);
  if (result && result.from < result.to) output.note(UNKNOWN_PROCESSES);
  if (result && result.older.length > 0) cli.exitCode = EXIT.failed;
}

function upgradeLines(result: LayoutUpgrade | undefined): string[] {
  if (!result) return ["The store is empty. It gets its layout when the first app opens it."];
  const { from, to, changed, older, resumes } = result;
  if (resumes) return [`${changed ? "Completed" : "Would complete"} the upgrade to layout ${to}.`];
  if (from === to) return [`The store already has layout ${to}.`];
  if (older.length === 0) {
    return [`${changed ? "Raised" : "Would raise"} the store's layout from ${from} to ${to}.`];
  }
  return [
    `Nothing was changed, because these processes do not read layout ${to}:`,
    ...older.map(({ kind, name, host }) => `  ${kind} ${name} on ${host}`),
    "Upgrade them, then try again. To drop a node that is gone for good, and cancel its tasks: etask agents forget NAME",
  ];
}

async function repair(cli: Cli, opened: Store, options: StoreOptions): Promise<void> {
  const { output, clock } = cli;
  const meta = await opened.get(META_KEY);
  // Throws if the layout is newer than this release.
  if (meta) readMeta(meta);
  const layout = new LayoutMonitor(opened, cli);
  layout.update(meta);
  const store = indexingStore(opened, layout);
  const { tasks, orphans, complete } = await findStrandedTasks(store, clock.now());
  for (const { id, state, repair: repairPart } of tasks) {
    const changed = !options.dryRun && (await store.commit([repairPart]))[0]?.applied === true;
    const outcome =
      state === "failed" ? "marked as failed: its spec is damaged" : "scheduled again";
    if (output.json) output.record({ id, state, changed });
    else if (options.dryRun) output.line(`Task ${id} would be ${outcome}.`);
    else output.line(`Task ${id} was ${changed ? outcome : "skipped: it has just changed"}.`);
  }
  if (!options.dryRun) await rescueOrphans(store, cli, orphans);
  for (const orphan of orphans) await printOrphan(cli, store, orphan, options);
  if (!complete) output.note("More tasks may be stranded. Repair these, then search again.");
  else if (tasks.length + orphans.length === 0 && !output.json) output.line("No task is stranded.");
  if (hasWholeIndex(meta)) await repairIndex(cli, opened, options);
}

async function repairIndex({ output }: Cli, store: Store, { dryRun = false }: StoreOptions) {
  const missing = await addMissingEntries(store, dryRun);
  const stale = await dropStaleEntries(store, dryRun);
  if (missing + stale === 0) return;
  if (output.json) return output.record({ index: { missing, stale }, changed: !dryRun });
  const done = dryRun ? "would be" : "were";
  output.line(`In the index of lists, entries ${done} added: ${missing}, and deleted: ${stale}.`);
}

/** Prints what has become of an orphan after the attempt to rescue it. */
async function printOrphan(
  { output }: Cli,
  store: Store,
  { id, worker, isListed }: OrphanedTask,
  { dryRun }: StoreOptions,
): Promise<void> {
  const { state: now } = await readRecords(store, id);
  const state = now?.state ?? "removed";
  const isStillOrphaned = state === "running" && now?.worker === worker;
  if (output.json) output.record({ id, state, changed: !dryRun && !(isStillOrphaned && isListed) });
  else if (dryRun) output.line(`Task ${id} would be rescued from worker ${worker}.`);
  else if (!isStillOrphaned)
    output.line(`Task ${id} was rescued from worker ${worker}, and is ${state}.`);
  else output.line(`Task ${id} is left to the workers. For the reason: etask tasks why ${id}`);
}
