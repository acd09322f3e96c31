/**
 * Defines `etask dashboard`, which serves the web dashboard until a stop signal arrives. By default
 * it listens on localhost, and requires a random token, which it prints as part of the URL. With
 * `--no-auth` there is no token, and the host name of each request is checked instead.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, isIP } from "node:net";
import type { Command } from "commander";
import { aborted } from "../../base/async/aborted.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { bearerOf, fitsHeader } from "../../base/security/bearer.ts";
import { addressText } from "../../base/text/address-text.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import { collectOption, wholeNumber } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { catchStopSignals } from "../stop-signal.ts";

interface Options extends GlobalOptions {
  readonly host: string;
  readonly port: string;
  readonly label?: string;
  readonly readOnly?: boolean;
  readonly token?: string;
  readonly auth: boolean;
  readonly allowHost: readonly string[];
}

const EXAMPLES = `
Prints the dashboard's URL with an access token. Listening on an address that other machines can
reach requires --token or --no-auth.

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
    .summary("serve the web dashboard")
    .description("Serves the web dashboard for tasks, queues, schedules and workers.")
    .option("--host <address>", "address to listen on", "127.0.0.1")
    .option("--port <n>", "port to listen on; 0 picks a free one", PORT)
    .option("--label <text>", 'name of this installation, such as "production"')
    .option("--read-only", "disable all changes")
    .option("--token <text>", "access token (default: random on each start)")
    .option("--no-auth", "allow access without a token")
    .option(
      "--allow-host <name>",
      "with --no-auth: an allowed host name; repeatable",
      collectOption,
      [],
    )
    .addHelpText("after", EXAMPLES)
    .action((_options, command: Command) => serve(cli, command.optsWithGlobals<Options>()));
}

async function serve(cli: Cli, options: Options): Promise<void> {
  const { host, label, auth, token: given } = options;
  const port = wholeNumber("--port", options.port);
  if (auth && given?.trim() === "") {
    throw new InvalidOptionsError(
      "--token is empty or blank, perhaps because a variable is not set. Give it a secret text, " +
        "or use --no-auth to allow access without a token.",
    );
  }
  if (auth && given !== undefined && !fitsHeader(given)) {
    throw new InvalidOptionsError(
      "--token has a character that no browser can send, or ends with a space or a line break. " +
        "Use ASCII letters, digits and punctuation.",
    );
  }
  if (!LOCAL.includes(host) && auth && given === undefined) {
    throw new InvalidOptionsError(
      `Other machines can reach ${host}: set --token, or use --no-auth to allow access without a token.`,
    );
  }
  const token = auth ? (given ?? cli.random.hex(16)) : undefined;
  const rights = options.readOnly ? (["read", "payloads"] as const) : "all";
  const hosts = ["localhost", ...options.allowHost.map((name) => name.toLowerCase())];
  using stop = catchStopSignals(cli.clock);
  await withApp(cli, options, async (app) => {
    // Loaded on demand, so that other commands start faster.
    const { createServer } = process.getBuiltinModule("node:http");
    const { createDashboard } = await import("../../dashboard/index.ts");
    const dashboard = createDashboard(app, {
      ...(label && { label }),
      // The page itself contains no data, so only requests to its API need the token.
      authorize: (request) => {
        if (token === undefined && !isAllowedHost(request, hosts)) return hostRefused(request);
        if (hasToken(request, token)) return rights;
        return /\/api\/[^/]+$/.test(new URL(request.url).pathname) ? refused() : false;
      },
    });
    const server = createServer(dashboard.node);
    await once(server.listen(port, host), "listening").catch((error: Error) => {
      throw new InvalidOptionsError(
        `The dashboard cannot listen on ${host}, port ${port} (${error.message}). Another ` +
          "program may be using the port: choose another with --port.",
      );
    });
    const { port: taken } = server.address() as AddressInfo;
    const address = `http://${addressText({ host, port: taken })}/`;
    const url = token === undefined ? address : `${address}#token=${encodeURIComponent(token)}`;
    if (cli.output.json) cli.output.record({ url });
    else
      for (const line of [`The dashboard is at ${url}`, "Press Ctrl-C to stop."])
        cli.output.line(line);
    await aborted(stop.signal);
    server.close();
    server.closeAllConnections();
  });
}

function refused(): Response {
  const message =
    "The access token is missing or wrong. Open the URL that etask dashboard printed.";
  return Response.json({ code: "UNAUTHORIZED", message }, { status: 401 });
}

/**
 * Guards against DNS rebinding: a site can point its own name to this machine, and its pages would
 * then count as ours. It cannot do so with an IP address.
 */
function isAllowedHost({ url }: Request, hosts: readonly string[]): boolean {
  const { hostname } = new URL(url);
  return isIP(hostname.replace(/^\[|\]$/g, "")) > 0 || hosts.includes(hostname);
}

function hostRefused({ url }: Request): Response {
  const { hostname } = new URL(url);
  const message =
    `The host name ${hostname} is not allowed. If it is yours, start the dashboard with ` +
    `${shellOption("--allow-host", hostname)}.`;
  return Response.json({ code: "FORBIDDEN", message }, { status: 403 });
}

/** Compares hashes in constant time, so that response times reveal nothing about the token. */
function hasToken({ headers }: Request, token: string | undefined): boolean {
  if (token === undefined) return true;
  return timingSafeEqual(digestOf(bearerOf(headers)), digestOf(token));
}

function digestOf(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}
