/**
 * Builds the commands that change tasks either by id or by filter, such as `etask tasks cancel`.
 *
 * Each command combines two entries of the table of operations. `etask tasks cancel ID…` calls
 * `tasks.cancel` once per id, and `etask tasks cancel --queue mail` calls `tasks.cancelMany`. The
 * command has the flags of both, and refuses combinations that mix the two ways.
 */
import type { Command } from "commander";
import { BULK, eachWith, type InputFields, onlyFields, SEEN } from "../app/operations/fields.ts";
import { fieldsOf, type OperationInput } from "../app/operations/operation.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import type { ManyProgress } from "../index.ts";
import { requireId } from "../task/keys/names.ts";
import type { Cli } from "./cli.ts";
import { actOnEach, EXIT } from "./failure.ts";
import { addFlags, type FlagNames } from "./flags.ts";
import {
  type CommandRun,
  commandFor,
  operationOf,
  type Presentation,
  perform,
  print,
  runWithApp,
} from "./operation-commands.ts";
import { performPlanned } from "./planned-change.ts";
import { catchStopSignals } from "./stop-signal.ts";

/** The texts, flags and checks that a command adds to its two operations. */
export interface ChangePresentation extends Presentation {
  /** What has happened to the tasks, such as "cancelled". */
  readonly done: string;
  /** Other names for filter flags that would collide with the command's own flags. */
  readonly filterFlags?: FlagNames;
  /** Checks the options before the store is opened. */
  readonly check?: (options: OperationInput) => void;
  /** Changes the matching tasks and prints, in place of `changeMatching`. */
  readonly many?: (run: CommandRun) => Promise<void>;
}

/** Returns the function that adds the command for the operation `name` to its group. */
export function changeCommand(
  name: string,
  presentation: ChangePresentation,
): (group: Command, cli: Cli) => void {
  return (group, cli) => {
    // An operation with its own `dryRun` option can show a plan for a single task.
    const { ifRevision: _seen, dryRun: hasPlan, ...own } = operationOf(name).options ?? {};
    const manyFields = fieldsOf(operationOf(`${name}Many`));
    const command = commandFor(group, name, presentation);
    command.argument("[ids...]", "task ids; omit to select by filters");
    const filterFields = singleValued(manyFields.filter?.fields ?? {});
    const readFilter = addFlags(command, filterFields, presentation.filterFlags);
    command.option("--all", "select all tasks that the command applies to");
    const bulkFields = onlyFields(manyFields, [
      ...Object.keys(BULK),
      "skipWarnings",
      "skipCautions",
    ]);
    const readBulk = addFlags(command, bulkFields);
    const readOwn = addFlags(command, own, presentation.flags);
    // `SEEN` adds `--if-revision`: change the task only if it is still as the user saw it.
    const readSeen = addFlags(command, SEEN);
    presentation.moreFlags?.(command);
    command.action(async (ids: readonly string[]) => {
      const given = command.optsWithGlobals();
      const [options, seen] = [await readOwn(given, cli), await readSeen(given, cli)];
      const bulk = await readBulk(given, cli);
      // With a plan, `--dry-run` is allowed together with ids, so it is hidden from that check.
      const flags = { ...given, ...bulk, ...(hasPlan && { dryRun: false }) };
      const filter = filterUnlessIds(ids, await readFilter(given, cli), flags);
      presentation.check?.(options);
      const input = { filter, ...bulk, ...(manyFields.change ? { change: options } : options) };
      await runWithApp({ cli, given, input }, name, (run) => {
        if (filter)
          return presentation.many?.(run) ?? changeMatching(run, `${name}Many`, presentation.done);
        return actOnEach(cli, ids, async (id) => {
          const one = { id, ...options, ...seen };
          if (hasPlan) await performPlanned(run, name, { ...one, ...bulk }, presentation.render);
          else print(run, await perform(run, name, one), presentation.render);
        });
      });
    });
  };
}

/** Gives filter flags one value each, because a list would swallow the task ids after it. */
function singleValued({ state, ...others }: InputFields): InputFields {
  return { ...eachWith(others, { list: false }), ...(state && { state }) };
}

/**
 * The filter, or `undefined` if ids are given.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when there is neither, or both: a forgotten
 *   argument must not change everything.
 */
function filterUnlessIds(
  ids: readonly string[],
  filter: OperationInput,
  { all, dryRun, limit, cursor, ifRevision, skipWarnings, skipCautions }: OperationInput,
): OperationInput | undefined {
  if (filter.prefix === "") {
    throw new InvalidOptionsError("--prefix is empty; for all tasks, use --all.");
  }
  const filtered = Object.keys(filter).length > 0;
  if (ids.length > 0) {
    if (filtered || all || dryRun || limit !== undefined || cursor) {
      throw new InvalidOptionsError(
        "Task ids cannot be combined with filters, --all, --limit, --cursor or --dry-run.",
      );
    }
    if (skipWarnings || skipCautions) {
      const flag = skipWarnings ? "--skip-warnings" : "--skip-cautions";
      throw new InvalidOptionsError(`${flag} requires a filter or --all. Remove the ids.`);
    }
    for (const id of ids) requireId(id);
    return undefined;
  }
  if (ifRevision !== undefined) {
    throw new InvalidOptionsError(
      "--if-revision requires task ids. With filters, each task is rechecked before it is changed.",
    );
  }
  if (filtered) return filter;
  if (all) return { prefix: "" };
  throw new InvalidOptionsError(
    "No tasks selected. Pass task ids, a filter such as --name, or --all.",
  );
}

/** Changes the tasks and prints their ids, then a summary. */
async function changeMatching(run: CommandRun, name: string, done: string): Promise<void> {
  const { cli } = run;
  const { dryRun = false, cursor } = run.input;
  using stop = catchStopSignals(cli.clock);
  let reached = { done: 0, skipped: 0, cursor };
  const onProgress = ({ ids = [], ...progress }: Partial<ManyProgress>) => {
    reached = { ...reached, ...progress };
    for (const id of ids) print(run, { id, dryRun }, ({ output }) => output.line(id));
  };
  await perform(run, name, run.input, { signal: stop.signal, onProgress }).catch((error) => {
    if (!stop.signal.aborted) throw error;
    // A script must not take an interrupted run for a complete one.
    cli.exitCode = EXIT.failed;
  });
  const rest = reached.skipped > 0 ? `; ${reached.skipped} could not be ${done}` : "";
  const more = reached.cursor === undefined ? "" : `; continue with --cursor ${reached.cursor}`;
  cli.output.note(`${reached.done} ${dryRun ? "would be " : ""}${done}${rest}${more}.`, reached);
}
