/**
 * `npm run demo [-- --store URL] [--keep] [--dashboard]`: a control plane for a small fleet, end to
 * end.
 *
 * Exit codes: 0 success, 1 failure, 2 wrong arguments, 3 the store cannot be used, 128 and
 * the signal's number when it was interrupted. No child outlives it.
 */
import { channel } from "node:diagnostics_channel";
import { mkdtemp, rm } from "node:fs/promises";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type App, createApp, type Events, isEtaskError } from "etask";
import { openDashboard, type Watching } from "./browser.ts";
import { DemoError } from "./demo-error.ts";
import { FleetRun } from "./fleet-run.ts";
import { Screen } from "./screen.ts";
import { fleetTasks } from "./tasks.ts";

const USAGE = `Usage: npm run demo [-- [--store URL] [--keep] [--dashboard]]

  --store URL  where the tasks are: embedded:DIRECTORY, etcd://HOST:PORT, etcds://HOST:PORT
               or postgres://USER@HOST:PORT/DATABASE.
               Default: ETASK_STORE, or else an embedded store in a fresh folder.
  --keep       leaves the folder and the tasks where they are, to look at.
  --dashboard  waits until you have opened the dashboard, to watch it in a browser.`;
const NEXT = `In a browser: npm run demo -- --dashboard. Next, try the smallest program:
  node examples/first-program.ts
  npx etask tasks list
Then docs/guides/getting-started.md leads to a program of your own.`;
const TIMEOUT_MS = 180_000;

interface Arguments {
  readonly store: string | undefined;
  readonly keep: boolean;
  readonly dashboard: boolean;
}

function readArguments(): Arguments {
  try {
    const { values } = parseArgs({
      options: {
        store: { type: "string" },
        keep: { type: "boolean", default: false },
        dashboard: { type: "boolean", default: false },
        help: { type: "boolean", short: "h", default: false },
      },
    });
    if (values.help) throw new DemoError(0, USAGE);
    const store = values.store ?? (process.env.ETASK_STORE || undefined);
    if (store === "memory:") {
      throw new DemoError(2, "memory: is within one process; the demo has three.");
    }
    return { store, keep: values.keep, dashboard: values.dashboard };
  } catch (error) {
    if (error instanceof DemoError) throw error;
    throw new DemoError(2, `${(error as Error).message}\n\n${USAGE}`);
  }
}

async function openApp(store: string, screen: Screen): Promise<App> {
  const hazards: Events["etask:store:hazard"][] = [];
  channel("etask:store:hazard").subscribe((event) => {
    hazards.push(event as Events["etask:store:hazard"]);
  });
  try {
    const app = await createApp({ store, tasks: fleetTasks, logger: false });
    const [first] = hazards;
    const known = `etcd ${first?.version} has ${hazards.length} known hazards`;
    if (first) screen.print([[{ text: `${known}; etask doctor lists them`, style: "yellow" }]]);
    return app;
  } catch (error) {
    if (!isEtaskError(error)) throw error;
    const wrongUrl = error.code === "STORE_URL" || error.code === "INVALID_OPTIONS";
    throw new DemoError(wrongUrl ? 2 : 3, `The store cannot be used: ${error.message}`);
  }
}

/** Aborts at a signal, or when the demo takes too long. A second signal ends everything at once. */
function interruption(isWatched: boolean): AbortController {
  const controller = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.on(signal, () => {
      const exitCode = 128 + constants.signals[signal];
      if (controller.signal.aborted) process.exit(exitCode);
      controller.abort(new DemoError(exitCode, `Interrupted by ${signal}.`));
    });
  }
  const over = () =>
    controller.abort(new DemoError(1, `The demo was not done after ${TIMEOUT_MS / 1_000} s.`));
  // People look as long as they like.
  if (!isWatched) setTimeout(over, TIMEOUT_MS).unref();
  return controller;
}

async function main(): Promise<void> {
  const { store, keep, dashboard } = readArguments();
  const stop = interruption(dashboard);
  const directory = await mkdtemp(join(tmpdir(), "etask-demo-"));
  const url = store ?? `embedded:${join(directory, "store")}`;
  // A URL from the environment is not printed, because it may have a password.
  const option = url === process.env.ETASK_STORE ? "" : ` --store ${url}`;
  const name = `fleet-${process.pid.toString(36)}${Date.now().toString(36).slice(-4)}`;
  // The workers are told by their environment, too.
  Object.assign(process.env, { ETASK_STORE: url, FLEET_DIR: directory, FLEET_RUN: name });
  const screen = new Screen(process.stdout, process.env);
  try {
    await using app = await openApp(url, screen);
    await using watching = dashboard ? await openDashboard(app) : undefined;
    if (watching) await waitFor(watching, stop.signal);
    await using run = new FleetRun({ app, screen, name, keep: keep || dashboard });
    await run.run(stop);
    if (watching) await stay(watching, stop.signal);
    else console.log(keep ? keptText(option, name, directory) : NEXT);
  } finally {
    if (!keep) await rm(directory, { recursive: true, force: true });
  }
}

async function waitFor({ url, opened }: Watching, signal: AbortSignal): Promise<void> {
  console.log(`Open ${url} in a browser, and the demo begins.`);
  await Promise.race([opened, new Promise((resolve) => signal.addEventListener("abort", resolve))]);
  signal.throwIfAborted();
}

async function stay({ url }: Watching, signal: AbortSignal): Promise<void> {
  console.log(`Look around at ${url}; Ctrl-C ends it.`);
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
}

function keptText(option: string, name: string, directory: string): string {
  return `Kept are the files in ${directory}, and the tasks:
  npx etask${option} tasks list --prefix ${name}/`;
}

try {
  await main();
} catch (error) {
  if (error instanceof DemoError) {
    (error.exitCode === 0 ? console.log : console.error)(error.message);
    process.exitCode = error.exitCode;
  } else {
    console.error(error);
    process.exitCode = 1;
  }
}
