/** Defines `etask beat`, which runs a Beat without a worker until a stop signal arrives. */
import { type Command, Option } from "commander";
import { field } from "../../app/operations/field.ts";
import { aborted } from "../../base/async/aborted.ts";
import type { ApplyFlags } from "../app-module.ts";
import { durationArgument } from "../arguments.ts";
import { type Cli, type GlobalOptions, openApp } from "../cli.ts";
import { addFlags, type FlagFields, type FlagReader } from "../flags.ts";
import { httpAddress, serveHttp } from "../serve-http.ts";
import { LOG_LEVELS, startLog } from "../start-log.ts";
import { catchStopSignals } from "../stop-signal.ts";
import type { WorkerLogLevel } from "../worker-log.ts";

interface Options extends GlobalOptions {
  readonly http?: string;
  readonly logLevel: WorkerLogLevel;
}

const EXAMPLES = `
Every worker also runs a Beat, except with --no-beat; this command runs only a Beat. You can run
any number of Beats on any machines: one is elected leader.

SIGTERM, SIGINT and SIGHUP stop it, and another Beat takes over immediately. A second signal
forces an exit.

Examples:
  $ etask beat
  $ etask beat --lease-ttl 10s --compaction off
  $ etask beat --http 0.0.0.0:9464
`;

const FLAGS: FlagFields = {
  leaseTtl: field("duration", "time until another Beat takes over after a crash (default: 5s)"),
  compaction: {
    ...field(
      "duration",
      'how much history etcd or PostgreSQL keeps, or "off" (default: 3m, longer in a shared etcd)',
    ),
    read: (text) => (text === "off" ? false : durationArgument(text)),
  },
};

/** Adds `etask beat`. */
export function addBeat(program: Command, cli: Cli): void {
  const command = program
    .command("beat")
    .summary("run the scheduler (Beat) without a worker")
    .description(
      "Runs the Beat, which starts delayed tasks, runs schedules, ends overdue tasks and removes old ones.",
    );
  const read = addFlags(command, FLAGS);
  command
    .option("--http <address>", "serve health checks and metrics on PORT (localhost) or HOST:PORT")
    .addOption(new Option("--log-level <level>", "log level").choices(LOG_LEVELS).default("info"))
    .addHelpText("after", EXAMPLES)
    .action(() => runBeat(cli, command.optsWithGlobals<Options>(), read));
}

async function runBeat(cli: Cli, options: Options, read: FlagReader): Promise<void> {
  const beatOptions = await read({ ...options }, cli);
  const address = options.http === undefined ? undefined : httpAddress(options.http);
  using log = await startLog(cli.output, options.logLevel);
  const flags: ApplyFlags = (own) => ({ ...own, beat: { ...Object(own.beat), ...beatOptions } });
  using stop = catchStopSignals(cli.clock);
  await using app = await openApp(cli, options, flags, (text) => log.warn(text));
  const beat = app.createBeat();
  beat.start();
  await using _http = await serveHttp(app, address, log);
  log.info("joining the leader election");
  const running = beat.run({ signal: stop.signal });
  await Promise.race([aborted(stop.signal), running]);
  log.info({ signal: stop.signal.reason, leading: beat.leading }, "stopping");
  await running;
}
