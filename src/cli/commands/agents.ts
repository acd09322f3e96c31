import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import { shown } from "../../base/values/options.ts";
import { readFailingNodes } from "../../broker/nodes/faults.ts";
import { isNodeDown, type NodeFailures } from "../../broker/nodes/list.ts";
import { isRebooting } from "../../broker/nodes/reboots.ts";
import type { DrainNodeOptions, NodeView } from "../../index.ts";
import type { AgentView, ListAgentsOptions } from "../../kinds/rpc/list-agents.ts";
import { collectOption } from "../arguments.ts";
import { type Cli, type GlobalOptions, storeAlone, withApp } from "../cli.ts";
import { failingText, printForgotten, printNode, stateText } from "../node-text.ts";
import { addOperations } from "../operation-commands.ts";
import type { Output } from "../output.ts";

const NAMES_SHOWN_MAX = 20;

const EXAMPLES = `
Examples:
  $ etask agents list
  $ etask agents list --label zone=b --json
  $ etask agents list --tls-ca ca.pem --tls-cert me.pem --tls-key me.key
`;

interface ListArguments extends GlobalOptions {
  readonly all?: boolean;
  readonly label?: readonly string[];
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}

/** Adds `etask agents` with its subcommands. */
export function addAgents(program: Command, cli: Cli): void {
  const agents = program
    .command("agents")
    .summary("list, drain and resume agents")
    .description("Manages agents: the processes that run tasks' method calls on nodes.")
    .addHelpText("after", EXAMPLES);
  agents
    .command("list")
    .description("Lists live agents and their running calls (? if an agent does not respond).")
    .option("--all", "include offline nodes")
    .option(
      "--label <name=value>",
      "only nodes with this label, including offline ones; repeatable",
      collectOption,
    )
    .option("--tls-ca <file>", "CA certificates for agents that use TLS")
    .option("--tls-cert <file>", "client certificate for agents that require one")
    .option("--tls-key <file>", "private key of the client certificate")
    .addHelpText("after", EXAMPLES)
    .action((_options, command: Command) => list(cli, command.optsWithGlobals<ListArguments>()));
  addOperations(agents, cli, {
    // `etask agents list` shows the nodes.
    nodes: false,
    get: { examples: ["node-7"], render: printNode },
    drain: {
      examples: ["node-7 --wait 1h"],
      render: ({ output }, { name }: NodeView, { wait }: DrainNodeOptions) => {
        const calls = `${wait === undefined ? "is draining" : "is drained"} and accepts no new calls`;
        output.line(`Node ${name} ${calls}. To resume: etask agents resume ${name}`);
      },
    },
    resume: {
      examples: ["node-7"],
      render: ({ output }, { name, changed }: { name: string; changed: boolean }) =>
        output.line(`Node ${name} ${changed ? "accepts calls again" : "was not drained"}`),
    },
    forget: { examples: ["node-7", "node-7 --keep-tasks"], render: printForgotten },
  });
}

async function list(cli: Cli, options: ListArguments): Promise<void> {
  const { output } = cli;
  const labels = labelsOf(options.label ?? []);
  const [{ items: agents }, { items: nodes }, failures] = await withApp(
    cli,
    { ...(await storeAlone(cli, options)), addsNothing: true },
    (app) =>
      Promise.all([
        app.agents.list(tlsOf(options)),
        app.agents.nodes({ labels }),
        readFailingNodes(app.checkedStore),
      ]),
  );
  const withOffline = options.all === true || options.label !== undefined;
  const live = new Map(agents.map((agent) => [agent.name, agent]));
  const rows = nodes
    .filter((node) => withOffline || live.has(node.name) || (!output.json && isRebooting(node)))
    .map((node) => ({ node, agent: live.get(node.name), failing: failures.get(node.name) }));
  if (output.json) {
    for (const { node, agent, failing } of rows)
      output.record({ ...agent, ...node, running: agent?.running ?? null, failing });
    return;
  }
  const now = cli.clock.now();
  const titles = ["NAME", "ADDRESS", "LABELS", "VERSION", "METHODS", "RUNNING", "SINCE", "STATE"];
  const cells = rows.map((row) => rowOf(row, now));
  output.table(titles, cells, withOffline ? "No matching nodes." : "No live agents.");
  for (const { node, failing } of rows) {
    if (failing) output.note(failingText(node, failing));
  }
  printNodeNotes(output, nodes, withOffline, now);
}

function printNodeNotes(
  output: Output,
  nodes: readonly NodeView[],
  withOffline: boolean,
  now: number,
): void {
  for (const { name, unreachable } of nodes) {
    if (unreachable) output.note(`Workers cannot reach ${name}. ${unreachable}`);
  }
  const unrecorded = nodes
    .filter(({ state, recordsCalls }) => state !== "off" && !recordsCalls)
    .map(({ name }) => name);
  if (unrecorded.length > 0) {
    const names = firstFew(unrecorded, NAMES_SHOWN_MAX);
    output.note(
      `These agents do not record their calls, so limits may be exceeded during a deploy: ${names}`,
    );
  }
  const timeOf = ({ offSince }: NodeView) => offSince?.getTime() ?? 0;
  const off = nodes
    .filter((node) => node.state === "off" && isNodeDown(node))
    .toSorted((a, b) => timeOf(b) - timeOf(a));
  const names = off.map((node) =>
    node.offSince ? `${node.name} for ${ageText(now - timeOf(node))}` : node.name,
  );
  if (!withOffline && off.length > 0) output.note(`Offline: ${firstFew(names, NAMES_SHOWN_MAX)}`);
}

function labelsOf(pairs: readonly string[]): Record<string, string> {
  const labels = pairs.map((pair) => {
    const at = pair.indexOf("=");
    if (at > 0) return [pair.slice(0, at), pair.slice(at + 1)] as const;
    throw new InvalidOptionsError(
      `--label must be name=value, such as zone=b; got ${shown(pair)}.`,
    );
  });
  if (new Map(labels).size === labels.length) return Object.fromEntries(labels);
  throw new InvalidOptionsError(
    "--label repeats a label name. Pass each label once: a node has one value per label.",
  );
}

function tlsOf({ tlsCa: ca, tlsCert: cert, tlsKey: key }: ListArguments): ListAgentsOptions {
  return [ca, cert, key].every((file) => file === undefined) ? {} : { tls: { ca, cert, key } };
}

interface Row {
  readonly node: NodeView;
  readonly agent: AgentView | undefined;
  readonly failing: NodeFailures | undefined;
}

function rowOf({ node, agent, failing }: Row, now: number): readonly string[] {
  const state = stateText(node, now);
  const labels = Object.entries(node.labels).map(([name, value]) => `${name}=${value}`);
  const since = agent?.startedAt ?? node.offSince;
  return [
    node.name,
    agent?.address ?? "-",
    labels.join(",") || "-",
    agent?.version ?? "-",
    agent?.methods.join(",") ?? "-",
    agent ? String(agent.running ?? "?") : "-",
    since ? ageText(now - since.getTime()) : "-",
    failing ? `${state}, failing` : state,
  ];
}
