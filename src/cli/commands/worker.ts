import { type Command, Option } from "commander";
import { createApp, DEFAULT_STORE } from "../../app/app.ts";
import { WATCHED } from "../../app/app-options.ts";
import type { WorkerOptions } from "../../index.ts";
import { loadApp } from "../app-module.ts";
import { durationArgument, wholeNumber } from "../arguments.ts";
import { type Cli, type GlobalOptions, storeUrlOf, storeWarningOf } from "../cli.ts";
import { readEnvFile } from "../env-file.ts";
import { httpAddress, serveHttp } from "../serve-http.ts";
import { LOG_LEVELS, startLog } from "../start-log.ts";
import { catchStopSignals } from "../stop-signal.ts";
import { isWatched, watchFiles } from "../watch-files.ts";
import type { WorkerLogLevel } from "../worker-log.ts";

interface Options extends GlobalOptions {
  readonly app: string;
  readonly name?: string;
  readonly concurrency?: string;
  readonly queue?: readonly string[];
  readonly leaseTtl?: string;
  readonly drain?: string;
  readonly awake?: string;
  readonly beat: boolean;
  readonly idle: boolean;
  readonly statistics: boolean;
  readonly http?: string;
  readonly logLevel: WorkerLogLevel;
  readonly envFile?: readonly string[];
  readonly watch?: true;
}

const EXAMPLES = `
The app module is an ES module (JavaScript or TypeScript) that exports tasks, individually (as
named or default exports) or in arrays. It may also export schedules, which are saved to the
store, and the telemetry and middleware options of createApp.

SIGTERM, SIGINT and SIGHUP stop the worker: it takes no new tasks, waits for running ones,
returns the rest to their queues and exits with code 0. A second signal forces an exit.

Examples:
  $ etask worker --app tasks.ts
  $ etask worker --app dist/tasks.js --concurrency 20 --queue mail --queue default
  $ etask worker --app tasks.ts --concurrency 2..16
  $ etask worker --app tasks.ts --name media-1 --queue media
  $ etask worker --app lib/tasks.ts --env-file .env.local --watch
`;

/** Adds `etask worker`. */
export function addWorker(program: Command, cli: Cli): void {
  program
    .command("worker")
    .summary("run a worker")
    .description("Runs tasks from queues until it receives SIGTERM or SIGINT.")
    .requiredOption("--app <file>", "module that exports the tasks")
    .option("--name <name>", "display name of the worker (default: host name)")
    .option(
      "--concurrency <n>",
      "tasks to run at once: 1 to 10000, or a range like 2..16 to autoscale (default: 3)",
    )
    .option("--queue <name...>", 'queues to take tasks from (default: "default")')
    .option(
      "--lease-ttl <duration>",
      "time until a crashed worker's tasks are requeued (default: 15s)",
    )
    .option(
      "--awake <duration>",
      "how long a workflow stays in memory while it waits for steps (default: 5s)",
    )
    .option("--drain <duration>", "how long to wait for running tasks on shutdown (default: 20s)")
    .option("--no-idle", "do not run idle tasks")
    .option("--no-statistics", "do not write per-minute statistics")
    .option("--no-beat", "do not run the Beat (scheduler) in this worker")
    .option("--http <address>", "serve health checks and metrics on PORT (localhost) or HOST:PORT")
    .option("--env-file <file...>", "load environment variables; those already set take precedence")
    .option("--watch", "restart when a loaded file changes; running tasks start over")
    .addOption(new Option("--log-level <level>", "log level").choices(LOG_LEVELS).default("info"))
    .addHelpText("after", EXAMPLES)
    .action((_options, command: Command) => runWorker(cli, command.optsWithGlobals<Options>()));
}

async function runWorker(cli: Cli, options: Options): Promise<void> {
  const { envFile = [], watch, drain } = options;
  if (watch) {
    // Whoever has changed a task wants to see the new one run.
    await watchFiles(cli, [options.app, ...envFile], drain === undefined ? ["--drain", "0"] : []);
    return;
  }
  for (const file of envFile) await loadVariables(cli, file);
  const store = storeUrlOf(cli, options);
  const warning = storeWarningOf(store, options);
  // An app that the module creates without naming a store gets the worker's default, too.
  if (options.store === undefined && store !== DEFAULT_STORE) process.env.ETASK_STORE = store;
  const workerOptions = workerOptionsOf(options);
  const address = options.http === undefined ? undefined : httpAddress(options.http);
  const module = await loadApp(options.app);
  const { log, logger } = await startLog(cli.output, options.logLevel);
  if (warning !== undefined) log.warn(warning);
  using stop = catchStopSignals(cli.clock);
  const settings = { beat: options.beat, logger, [WATCHED]: isWatched(cli) };
  await using app = await createApp({ store, ...module, ...settings });
  const worker = app.createWorker(workerOptions);
  await using _http = await serveHttp(app, address, log);
  await worker.run({ signal: stop.signal });
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when the file cannot be read. */
async function loadVariables({ output }: Cli, file: string): Promise<void> {
  const { variables, warnings } = await readEnvFile(file);
  for (const warning of warnings) output.note(warning);
  for (const [name, value] of variables) process.env[name] ??= value;
}

function workerOptionsOf({
  name,
  concurrency,
  queue,
  leaseTtl,
  drain,
  awake,
  ...on
}: Options): WorkerOptions {
  return {
    ...(name !== undefined && { name }),
    ...(on.statistics ? undefined : { statistics: false }),
    ...(concurrency !== undefined && { concurrency: concurrencyOf(concurrency) }),
    ...(on.idle ? undefined : { idle: false }),
    ...(queue !== undefined && { queues: queue }),
    ...(leaseTtl !== undefined && { leaseTtl: durationArgument(leaseTtl) }),
    ...(drain !== undefined && { drain: durationArgument(drain) }),
    ...(awake !== undefined && { awake: durationArgument(awake) }),
  };
}

/** Reads `--concurrency`: a number, or the two bounds between which it follows the load. */
function concurrencyOf(text: string): NonNullable<WorkerOptions["concurrency"]> {
  const [, min = text, max] = /^(.*?)\.\.(.*)$/.exec(text) ?? [];
  if (max === undefined) return wholeNumber("--concurrency", min);
  return { min: wholeNumber("--concurrency", min), max: wholeNumber("--concurrency", max) };
}
