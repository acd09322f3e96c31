/**
 * `etask tasks list` and `etask tasks failed`.
 *
 * One request searches only a bounded number of tasks, and may return few matches or none. So these
 * commands repeat the request with its cursor, and print matches as they arrive, until `--limit` is
 * reached, all tasks are searched, or the user presses Ctrl-C.
 */

import { textField } from "../../app/operations/field.ts";
import type { OperationInput } from "../../app/operations/operation.ts";
import { shortened } from "../../base/text/printable.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { ageText } from "../../base/time/duration.ts";
import { requireText } from "../../base/values/options.ts";
import type { DeadLetter, ListOptions, Page, TaskView } from "../../index.ts";
import { pagingOf, selectionOf } from "../../task/query/query.ts";
import { type Found, searchTasks } from "../../task/query/search.ts";
import { storeAsOf } from "../../task/read/as-of.ts";
import { readLabels } from "../../task/read/label.ts";
import { storeUrlOf } from "../cli.ts";
import { EXIT } from "../failure.ts";
import { addFlags } from "../flags.ts";
import { type CommandRun, type Presentations, perform, print } from "../operation-commands.ts";
import { catchStopSignals } from "../stop-signal.ts";
import { nameCell, noneText, taskTable } from "../task-text.ts";

const LIST_NOTES = `
--since and --until take an age, such as 10m, or a timestamp with a time zone.

If few tasks match, the search continues until the page is full, and prints matches as it finds
them. Ctrl-C stops it with exit code 1, and prints the cursor to continue from.
`;

const CONTAINS = textField("text", "only tasks with this text in their id, tags, input or error");
const TEXT_LENGTH_MAX = 1_000;
const ERROR_SHOWN_MAX = 80;
const ENCRYPTED_TEXT =
  "Encrypted inputs and error messages were not searched. Add --app with an app that has the key.";

/** `etask tasks list` and `failed`. */
export const LIST_COMMANDS: Presentations = {
  list: {
    notes: LIST_NOTES,
    examples: [
      "--latest",
      "--tag tenant:acme --state failed",
      "--latest --contains A-19",
      "--latest --node node-7",
      "--latest --state failed expired --since 2h",
      "--prefix node-7/ --until 2030-01-31T09:00Z",
      "--state running --at 5m",
      "--limit 1000 --json | jq -r .id",
    ],
    moreFlags: (command) => addFlags(command, { contains: CONTAINS }),
    act: (run) => printMatches(run, "tasks", searchOf(run), taskTable),
  },
  failed: {
    examples: ["--queue mail --reason timeout", "--error TimeoutError --json | jq -r .id"],
    act: printFailed,
  },
};

/**
 * Makes one request with `limit`, `cursor` and `at`. `looked` counts the tasks that it checked, and
 * `encrypted` says that some texts could not be searched.
 */
type FetchPage<Item> = (
  page: OperationInput,
) => Promise<Page<Item> & Partial<Pick<Found, "looked" | "encrypted">>>;

/** Returns the function that searches one page for the filters of `etask tasks list`. */
function searchOf({ cli: { clock }, app, input }: CommandRun) {
  const { contains, latest } = input;
  const text =
    contains === undefined ? undefined : requireText("--contains", contains, TEXT_LENGTH_MAX);
  const selection = selectionOf(input, clock.now());
  const order = latest ? "latest" : "id";
  return (page: ListOptions) => {
    const store = storeAsOf(app.services.store, clock, page.at);
    return searchTasks({ store, clock, order, ...selection, ...pagingOf(page), text });
  };
}

/**
 * Runs the search, and prints its matches. `what` names the items in the note for an empty list.
 */
async function printMatches<Item extends { readonly id: string }>(
  run: CommandRun,
  what: string,
  fetchPage: FetchPage<Item>,
  tableOf: (items: readonly Item[], now: number) => [string[], string[][]],
): Promise<void> {
  const { cli, input } = run;
  const { output, clock } = cli;
  using stop = catchStopSignals(clock);
  const addRows = output.growingTable();
  const printed = new Set<string>();
  let { limit: left, cursor } = pagingOf(input);
  let [searched, encrypted] = [0, false];
  let revision: number | undefined;
  for (;;) {
    // With `--at`, later pages use the first page's revision, so that all show the same moment.
    const at = input.at === undefined ? undefined : (revision ?? input.at);
    const page = await fetchPage({ limit: left, cursor, at }).finally(() => output.status(""));
    // A task that has changed meanwhile may come again, so each id is printed only once.
    const items = page.items.filter(({ id }) => !printed.has(id) && printed.add(id));
    print(run, { items }, () => addRows(...tableOf(items, clock.now())));
    [left, cursor, revision] = [left - items.length, page.cursor, revision ?? page.revision];
    encrypted ||= page.encrypted === true;
    searched += page.looked?.count ?? 0;
    if (cursor === undefined || left === 0) break;
    // An embedded store can answer without a turn of the event loop, which signal handlers need.
    await nextTurn(clock);
    if (stop.signal.aborted) break;
    const among = searched > 0 ? ` in ${searched.toLocaleString("en")} tasks` : "";
    output.status(`Searching: ${printed.size} found${among} so far. Ctrl-C stops.`);
  }
  if (encrypted) output.note(ENCRYPTED_TEXT, { encrypted });
  if (cursor !== undefined) {
    // A script must not take an interrupted search for a complete one.
    if (left > 0) cli.exitCode = EXIT.failed;
    const why = left > 0 ? "Not all tasks were searched" : "More results";
    output.note(`${why}: add ${shellOption("--cursor", cursor)}`, { cursor, revision });
  } else if (printed.size === 0 && !output.json) {
    const { latest: _order, limit: _size, at: _moment, ...filters } = input;
    output.note(noneText(what, storeUrlOf(cli, run.given), filters));
  }
}

/** The index of failed tasks has no labels, so the table reads them from the tasks. */
function printFailed(run: CommandRun): Promise<void> {
  let labels = new Map<string, string>();
  const fetchPage: FetchPage<DeadLetter> = async (page) => {
    const found: Page<DeadLetter> = await perform(run, "tasks.failed", { ...run.input, ...page });
    const newestFirst = found.items.toSorted((a, b) => Number(b.failedAt) - Number(a.failedAt));
    const get = (id: string): Promise<TaskView> => perform(run, "tasks.get", { id, at: page.at });
    if (!run.cli.output.json) labels = await readLabels(newestFirst, get);
    return found;
  };
  return printMatches(run, "failed tasks", fetchPage, (page, now) =>
    failedTable(page, now, labels),
  );
}

function failedTable(
  letters: readonly DeadLetter[],
  now: number,
  labels: ReadonlyMap<string, string>,
): [string[], string[][]] {
  const rows = letters.map(({ id, name, queue, reason, attempt, error, failedAt }) => [
    id,
    nameCell(name, labels.get(id)),
    queue,
    reason,
    String(attempt),
    ageText(now - failedAt.getTime()),
    shortened(`${error.name}: ${error.message}`, ERROR_SHOWN_MAX),
  ]);
  return [["ID", "NAME", "QUEUE", "REASON", "ATTEMPT", "AGE", "ERROR"], rows];
}
