import { createHash, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, isIP } from "node:net";
import type { Command } from "commander";
import { aborted } from "../../base/aborted.ts";
import { addressText } from "../../base/address-text.ts";
import { bearerOf } from "../../base/bearer.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { collectOption, wholeNumber } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { loadTasksIn, type WithTasks } from "../load-tasks.ts";
import { catchStopSignals } from "../stop-signal.ts";

interface Options extends GlobalOptions, WithTasks {
  readonly host: string;
  readonly port: string;
  readonly label?: string;
  readonly readOnly?: boolean;
  readonly token?: string;
  readonly auth: boolean;
  readonly allowHost: readonly string[];
}

const EXAMPLES = `
Prints the address with an access token. To listen on an address that other machines can reach,
it needs --token or --no-auth.

Examples:
  $ etask dashboard
  $ etask dashboard --read-only --label production --store etcd://10.0.0.1:2379/shop
`;

const LOCAL: readonly string[] = ["127.0.0.1", "localhost", "::1"];
const PORT = "4680";

/** Adds `etask dashboard`. */
export function addDashboard(program: Command, cli: Cli): void {
  program
    .command("dashboard")
    .summary("monitor and control everything in a browser")
    .description("Serves a live page with tasks, queues, schedules and workers.")
    .option("--host <address>", "where to listen; by default only on this machine", "127.0.0.1")
    .option("--port <n>", "0: any free port", PORT)
    .option("--app <file>", "module that exports the tasks, so that their inputs are checked")
    .option("--label <text>", 'name of this installation, such as "production"')
    .option("--read-only", "show everything, change nothing")
    .option("--token <text>", "the access token (default: a new one each time)")
    .option("--no-auth", "allow access without a token")
    .option(
      "--allow-host <name>",
      "with --no-auth: a host name of the dashboard; repeatable",
      collectOption,
      [],
    )
    .addHelpText("after", EXAMPLES)
    .action((_options, command: Command) => serve(cli, command.optsWithGlobals<Options>()));
}

async function serve(cli: Cli, options: Options): Promise<void> {
  const { host, label, auth, token: given } = options;
  const port = wholeNumber("--port", options.port);
  if (!LOCAL.includes(host) && auth && given === undefined) {
    throw new InvalidOptionsError(
      `Other machines can reach ${host}: add a --token, or allow access without one by --no-auth.`,
    );
  }
  const token = auth ? (given ?? cli.random.hex(16)) : undefined;
  const rights = options.readOnly ? (["read", "payloads"] as const) : "all";
  const hosts = ["localhost", ...options.allowHost.map((name) => name.toLowerCase())];
  const tasks = await loadTasksIn(options);
  using stop = catchStopSignals(cli.clock);
  await withApp(cli, { ...options, tasks }, async (app) => {
    // Loaded on demand, so that other commands start faster.
    const { createServer } = await import("node:http");
    const { createDashboard } = await import("../../dashboard/index.ts");
    const dashboard = createDashboard(app, {
      ...(label && { label }),
      // The page itself contains no data, so only requests to its API need the token.
      authorize: (request) => {
        if (token === undefined && !isOurs(request, hosts)) return strange(request);
        if (isAllowed(request, token)) return rights;
        return /\/api\/[^/]+$/.test(new URL(request.url).pathname) ? refused() : false;
      },
    });
    const server = createServer(dashboard.node);
    await once(server.listen(port, host), "listening").catch((error: Error) => {
      throw new InvalidOptionsError(
        `The dashboard cannot listen on ${host}, port ${port} (${error.message}). Another ` +
          "program may have the port: choose one with --port.",
      );
    });
    const { port: taken } = server.address() as AddressInfo;
    const address = `http://${addressText({ host, port: taken })}/`;
    const url = token === undefined ? address : `${address}#token=${token}`;
    if (cli.output.json) cli.output.record({ url });
    else
      for (const line of [`The dashboard is at ${url}`, "Ctrl-C ends it."]) cli.output.line(line);
    await aborted(stop.signal);
    server.close();
    server.closeAllConnections();
  });
}

function refused(): Response {
  const message = "It needs the token that etask dashboard has printed.";
  return Response.json({ code: "UNAUTHORIZED", message }, { status: 401 });
}

/**
 * Guards against DNS rebinding: a site can point its own name to this machine, and its pages would
 * then count as ours. It cannot do so with an IP address.
 */
function isOurs({ url }: Request, hosts: readonly string[]): boolean {
  const { hostname } = new URL(url);
  return isIP(hostname.replace(/^\[|\]$/g, "")) > 0 || hosts.includes(hostname);
}

function strange({ url }: Request): Response {
  const { hostname } = new URL(url);
  const message = `Is ${hostname} a name of this dashboard? Then start it with --allow-host ${hostname}.`;
  return Response.json({ code: "FORBIDDEN", message }, { status: 403 });
}

/** Compares hashes in constant time, so that response times reveal nothing about the token. */
function isAllowed({ headers }: Request, token: string | undefined): boolean {
  if (token === undefined) return true;
  return timingSafeEqual(digestOf(bearerOf(headers)), digestOf(token));
}

function digestOf(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}
