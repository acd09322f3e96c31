/**
 * Defines `etask agent`, which runs an agent whose methods are external programs. This file
 * declares and parses the flags; `run-agent.ts` runs the agent.
 */
import { type Command, Option } from "commander";
import { field, textField } from "../../app/operations/field.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { expandHome } from "../../base/process/home-path.ts";
import { shown } from "../../base/values/options.ts";
import type { MethodSetting } from "../agent-config.ts";
import { collectOption } from "../arguments.ts";
import type { Cli } from "../cli.ts";
import { addFlags, type FlagFields } from "../flags.ts";
import type { AgentArguments } from "../run-agent.ts";
import { LOG_LEVELS } from "../start-log.ts";

interface Options extends AgentArguments {
  readonly method?: readonly string[];
  readonly label?: readonly string[];
}

const EXAMPLES = `
A program reads its input as JSON from stdin, prints its result last, and exits with code 0.
It reports anything else on descriptor 3:

  echo "progress 40" >&3
  echo "final the disk is mounted" >&3; exit 1        # fail without a retry
  echo "reboot 15m" >&3; read -r ok <&3 && reboot     # succeed when the agent is back

The answer to "reboot" comes after the node's other calls; "reboot 15m interrupt" cuts them off.

SIGTERM, SIGINT and SIGHUP stop the agent: it accepts no new calls and waits for running ones.

Examples:
  $ etask agent --name node-7 --port 4600 --method disk.format=./format.py
  $ etask agent --config /etc/etask/agent.json --name node-7 --label zone=b
`;

const FLAGS: FlagFields = {
  name: textField("name", "unique name of the agent, by which tasks select it"),
  host: textField("address", "address to listen on (default: 127.0.0.1)"),
  port: field("integer", "port to listen on (default: any free one)"),
  advertise: textField("address", "HOST or HOST:PORT that workers connect to (default: --host)"),
  tls: {
    ...field("json", "TLS files"),
    fields: {
      cert: textField("file", "the agent's certificate"),
      key: textField("file", "private key of the agent's certificate"),
      ca: textField("file", "accept only callers with a certificate from this CA"),
    },
  },
  insecure: field("boolean", "listen for other hosts without --tls-ca"),
  keysFile: textField("file", "the keys of the app's encrypt codec, one per line"),
  callsMax: field("integer", "programs to run at once (default: 1000)"),
  leaseTtl: field("duration", "time until a crashed agent counts as gone (default: 5s)"),
  drain: field("duration", "how long to wait for running programs on shutdown (default: 20s)"),
};

/** Adds `etask agent`. */
export function addAgent(program: Command, cli: Cli): void {
  const command = program
    .command("agent")
    .summary("run an agent whose methods are programs")
    .description("Runs an agent that serves programs in any language as methods.")
    .option("--config <file>", "JSON file with the settings; flags override it")
    .option("--method <name=program>", "a method and its program; repeatable", collectOption)
    .option("--label <name=value>", "a label of the agent; repeatable", collectOption);
  const read = addFlags(command, FLAGS);
  command
    .addOption(new Option("--log-level <level>", "log level").choices(LOG_LEVELS).default("info"))
    .addHelpText("after", EXAMPLES)
    .action(async () => {
      const options = command.optsWithGlobals<Options>();
      const flags = {
        ...(await read({ ...options }, cli)),
        labels: Object.fromEntries(pairsOf("--label", "NAME=VALUE", options.label)),
        methods: methodsOf(options),
      };
      // Other commands should not wait for gRPC to load.
      const { runRpcAgent } = await import("../run-agent.ts");
      await runRpcAgent(cli, options, flags);
    });
}

function methodsOf({ method }: Options): Record<string, MethodSetting> {
  const methods = [...pairsOf("--method", "NAME=PROGRAM", method)].map(([name, program]) => [
    name,
    { options: { command: expandHome(program) }, folder: "." },
  ]);
  return Object.fromEntries(methods);
}

/** Parses the `NAME=VALUE` arguments of a repeatable flag. `usage` is the form for the error. */
function pairsOf(flag: string, usage: string, given: readonly string[] = []): Map<string, string> {
  const pairs = new Map<string, string>();
  for (const pair of given) {
    const [, name, value] = /^([^=]+)=(.+)$/s.exec(pair) ?? [];
    if (name === undefined || value === undefined) {
      throw new InvalidOptionsError(`${flag} must be ${usage}; got ${shown(pair)}.`);
    }
    if (pairs.has(name)) throw new InvalidOptionsError(`${flag} ${name} is repeated. Remove one.`);
    pairs.set(name, value);
  }
  return pairs;
}
