/**
 * Defines `etask doctor`. It opens the store, runs the checks of `diagnosis/`, and prints each
 * result, called a finding, with its advice. With `--selftest`, it tests the store's behaviour
 * instead. If the store cannot be opened, it asks the database servers directly for the cause.
 */
import type { Command } from "commander";
import { createApp } from "../../app/app.ts";
import { within } from "../../base/async/within.ts";
import { messageOf } from "../../base/errors.ts";
import { printable } from "../../base/text/printable.ts";
import { checkEtcd } from "../../diagnosis/etcd.ts";
import { causesFirst, examineStore, examineWork } from "../../diagnosis/examine.ts";
import { error, type Finding, warning } from "../../diagnosis/finding.ts";
import { checkPostgres, refusalFindings } from "../../diagnosis/postgres.ts";
import { blocksWrites } from "../../diagnosis/servers.ts";
import { checkSpace } from "../../diagnosis/space.ts";
import { probeStore } from "../../diagnosis/store-latency.ts";
import type { Store } from "../../index.ts";
import { openStore } from "../../store/open-store.ts";
import { redactStoreUrl, type StoreConfig, storeLocationOf } from "../../store/store-url.ts";
import {
  type Cli,
  chosenStore,
  type GlobalOptions,
  isMissing,
  missingStoreAdvice,
  type StoreUse,
  storeChoiceOf,
  storeUrlOf,
  withStore,
} from "../cli.ts";
import { EXIT, remedyOf } from "../failure.ts";
import type { Colour } from "../output.ts";
import { selftest } from "../selftest.ts";
import { catchStopSignals } from "../stop-signal.ts";

const EXAMPLES = `
Checks the store, its servers, workers, queues and records, and suggests fixes. The exit code
is 1 if something needs action, 3 if the store cannot be used.

--selftest checks that the store meets etask's requirements. It takes about 30 seconds, writes
less than 16 MiB under its own key prefix, and removes that data afterwards.

Examples:
  $ etask doctor
  $ etask doctor --selftest etcd://10.0.0.1:2379/shop
  $ etask doctor --store etcd://10.0.0.1:2379/shop --json
`;

/** Column width of the names of checks. */
const WIDTH = 9;
/** If the store has not opened after this time, its servers are checked for the cause. */
const OPENING_MS = 3_000;

const COLOURS: Readonly<Record<Finding["level"], Colour>> = {
  ok: "good",
  warning: "warn",
  error: "bad",
};

interface DoctorOptions extends GlobalOptions {
  readonly selftest?: string | true;
}

/** Adds `etask doctor`. */
export function addDoctor(program: Command, cli: Cli): void {
  program
    .command("doctor")
    .summary("check for problems")
    .description("Checks the store, workers, queues and records for problems.")
    .option("--selftest [url]", "test that a store meets etask's requirements (default: --store)")
    .addHelpText("after", EXAMPLES)
    .action((_options, command: Command) => doctor(cli, command.optsWithGlobals<DoctorOptions>()));
}

async function doctor(
  cli: Cli,
  { selftest: selftestFlag, ...given }: DoctorOptions,
): Promise<void> {
  const { output } = cli;
  const options: StoreUse =
    typeof selftestFlag === "string" ? { store: selftestFlag } : await storeChoiceOf(cli, given);
  const url = storeUrlOf(cli, options);
  if (!output.json) output.line(`store ${redactStoreUrl(url)}`);
  if (!selftestFlag && isMissing(url)) {
    const hint = missingStoreAdvice(cli, chosenStore(cli, options, url));
    const advice = { advice: hint, hint };
    return printFinding(cli, warning("store-missing", "the store does not exist yet", advice));
  }
  let opened = false;
  let findingsWhileOpening: Finding[] = [];
  try {
    const checking = withStore(cli, options, async (store) => {
      opened = true;
      const findings = selftestFlag ? runSelftest(store, url, cli) : examine(store, url, cli);
      for await (const finding of findings) {
        printFinding(cli, finding);
        if (finding.level === "error") cli.exitCode = EXIT.failed;
      }
      return true;
    });
    // Opening waits out a failover, which can take a minute. Say at once what it waits for.
    if (!(await within(checking, { ms: OPENING_MS, clock: cli.clock })) && !opened) {
      const store = options.storeConfig ?? url;
      const isPostgres = storeLocationOf(store).driver === "postgres";
      findingsWhileOpening = isPostgres ? (await checkServers(store)).filter(blocksWrites) : [];
      for (const finding of findingsWhileOpening) printFinding(cli, finding);
      if (findingsWhileOpening.length > 0) cli.exitCode = EXIT.failed;
    }
    await checking;
  } catch (thrown) {
    const remedy = remedyOf(thrown);
    // Only an unavailable store (`EXIT.away`) is diagnosed here.
    if (remedy?.exit !== EXIT.away) throw thrown;
    const isExplained = opened || findingsWhileOpening.length > 0;
    const findingsAfterFailure = isExplained ? [] : await checkServers(options.storeConfig ?? url);
    for (const finding of findingsAfterFailure) printFinding(cli, finding);
    const isAdvised = [...findingsWhileOpening, ...findingsAfterFailure].some(
      ({ advice }) => advice === remedy.hint,
    );
    const hint = isAdvised ? "" : remedy.hint;
    printFinding(cli, error("store-unavailable", messageOf(thrown), { advice: hint, hint }));
    cli.exitCode = remedy.exit;
  }
}

/** Checks the store and then the work in it. Yields the findings with causes before effects. */
async function* examine(store: Store, url: string, cli: Cli): AsyncGenerator<Finding, void> {
  const found: Finding[] = [];
  try {
    for await (const finding of examineStore(store, url, cli)) found.push(finding);
    await using app = await createApp({ store, logger: false });
    for await (const finding of examineWork(app, url, cli.clock)) found.push(finding);
  } finally {
    // Report what was found even if a check has thrown, because it may explain the error.
    yield* causesFirst(found);
  }
}

/** Checks the servers of a store that cannot be opened. */
async function checkServers(store: string | StoreConfig): Promise<Finding[]> {
  const location = storeLocationOf(store);
  // If the server does not answer at all, the error of opening says so.
  if (location.driver === "postgres") return checkPostgres(location).catch(refusalFindings);
  return location.driver === "etcd" ? checkEtcd(location) : [];
}

/**
 * Runs the selftest, but not on a store that is nearly full. The probe before it fails at once if
 * the store cannot be written to.
 */
async function* runSelftest(store: Store, url: string, cli: Cli): AsyncGenerator<Finding, void> {
  const space = await checkSpace(store, cli.clock.now());
  yield* space;
  if (space.some(({ level }) => level === "error")) return;
  yield await probeStore(store, cli);
  using stop = catchStopSignals(cli.clock);
  // Abandoned cases leave promises that nothing awaits.
  process.on("unhandledRejection", () => {});
  const open = () => openStore(store.config ?? url, { inline: true });
  const { clock, random } = cli;
  yield* selftest({ clock, random, open, signal: stop.signal });
  if (stop.signal.aborted) cli.exitCode = EXIT.failed;
}

function printFinding({ output }: Cli, finding: Finding): void {
  if (output.json) {
    output.record(finding);
    return;
  }
  const { level, check, causedBy } = finding;
  const prefix = causedBy === undefined ? "" : "↳ ";
  const message = `${prefix}${finding.message}`;
  const label = output.paint(COLOURS[level], level.padEnd(7));
  output.paintedLine(`${label}  ${check.padEnd(WIDTH)}  ${printable(message)}`);
  const indent = " ".repeat(11 + WIDTH + prefix.length);
  if (finding.caution) output.paintedLine(`${indent}Caution: ${printable(finding.caution)}`);
  for (const line of adviceLines(finding)) {
    output.paintedLine(`${indent}${output.paint("faint", printable(line))}`);
  }
}

/** The advice without its caution. A command that it does not contain gets a line of its own. */
function adviceLines({ advice = "", caution = "", command = "" }: Finding): string[] {
  const step = advice.replace(caution, "").trim();
  return [step, step.includes(command) ? "" : `Run: ${command}`].filter((line) => line !== "");
}
