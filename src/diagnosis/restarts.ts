import { shellWord } from "../base/text/shell-word.ts";
import { ageText } from "../base/time/duration.ts";
import { NODES_RANGE } from "../task/keys/node-keys.ts";
import { readNamed } from "../task/read/task-reader.ts";
import { decodeNode } from "../task/records/decode-members.ts";
import { nodesAway } from "./causes.ts";
import {
  advise,
  FACTS,
  type Finding,
  firstFindings,
  LATELY_MS,
  type Scene,
  warning,
} from "./finding.ts";

/** Maintenance by hand restarts an agent once or twice. */
const RESTARTS_MIN = 3;
/** An agent has recovered once it has run for this long, and for twice its longest recent run. */
const STEADY_MS = 120_000;
const LOSSES = ["AGENT_GONE", "AGENT_RESTARTED"];

/** Reports agents that keep restarting, whether or not they are up right now. */
export async function checkRestarts({ store, now }: Scene): Promise<Finding[]> {
  const nodes = await readNamed(store, NODES_RANGE, decodeNode);
  const findings = [...nodes].flatMap(([name, { host, restarts = [] }]) => {
    const last = restarts.at(-1) ?? 0;
    const recent = restarts.filter((at) => Math.abs(last - at) < LATELY_MS);
    const [first = last] = recent;
    const runs = recent.slice(1).map((at, index) => at - (recent[index] ?? at));
    const steadyMs = Math.max(STEADY_MS, 2 * Math.max(...runs.slice(1 - RESTARTS_MIN)));
    if (recent.length < RESTARTS_MIN || Math.abs(now - last) >= steadyMs) return [];
    const message =
      `the agent of node ${name} keeps restarting: at least ${recent.length} times in ` +
      `${ageText(now - first)}, most recently ${ageText(Math.max(0, now - last))} ago`;
    const advice = advise(
      `Check the agent's log and the memory of host ${host}. To keep new calls off the node, run:`,
      `etask agents drain ${shellWord(name)}`,
    );
    const finding = warning("agent-restarting", message, advice);
    const lost = LOSSES.map((code) => [`node ${name}`, `error code ${code}`]);
    const remedies = [{ action: "drainAgent", agent: name } as const];
    const facts = { [FACTS]: { explains: [...nodesAway([name]), ...lost], remedies } };
    return { ...finding, ...facts, key: `restarting ${name}`, since: new Date(first) };
  });
  return firstFindings(findings, "restarting agent");
}
