/**
 * Formats a node, a host on which an agent runs, for the `etask agents` commands: its state, its
 * details, and the result of forgetting it, which removes the node from the list.
 */
import { byWhom } from "../base/text/by-whom.ts";
import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { ageText } from "../base/time/duration.ts";
import { judgeNode } from "../broker/nodes/judge-node.ts";
import { flagsOfNode, type NodeFailures } from "../broker/nodes/list.ts";
import type { ForgetNodeReport, NodeDetails, NodeView } from "../index.ts";
import type { Cli } from "./cli.ts";

const LABEL_WIDTH = 13;

/**
 * Describes a node's state. A planned reboot is spelled out, so that it is not taken for a crash.
 */
export function stateText(node: NodeView, now: number): string {
  const { state, reboot, drain } = node;
  if (!reboot) {
    if (judgeNode(flagsOfNode(node)).condition !== "down") {
      return state === "closed" ? "closed for a reboot" : state;
    }
    return `${state === "off" ? state : "unreachable"}${drain ? ", drained" : ""}`;
  }
  const { since, until, overdue } = reboot;
  const left = until.getTime() - now;
  const due = left > 0 ? `due back in ${ageText(left)}` : `due back ${ageText(-left)} ago`;
  const what = overdue ? "off after a reboot" : `rebooting for ${ageText(now - since.getTime())}`;
  return `${what}, ${due}${drain ? ", drained" : ""}`;
}

/** Says why a node is marked as failing. */
export function failingText(node: NodeView, { name, failed, attempts }: NodeFailures): string {
  const text = `On ${node.name}, ${failed} of ${attempts} recent attempts of ${name} failed.`;
  return `${text} For the error and the remedy, run: etask doctor`;
}

/** Prints a node with its calls, waiting tasks and permits. */
export function printNode({ output, clock }: Cli, node: NodeDetails): void {
  const { name, state, offSince, drain, failing } = node;
  const age = (since: Date) => ageText(clock.now() - since.getTime());
  const plain = offSince ? `${state} for ${age(offSince)}` : stateText(node, clock.now());
  const shown = node.reboot ? stateText(node, clock.now()) : plain;
  const calls = node.calls.map((call) => {
    const task = `${call.name ?? "task"}, ${call.state ?? "removed"}`;
    const status = call.status === "waiting" ? "waiting to reboot" : call.status;
    return `${call.id} (${task}): call ${status}, started ${age(call.startedAt)} ago`;
  });
  const waiting = node.waiting.map((task) => {
    const where = task.waitsFor === "node" ? "for the node" : `in queue ${task.queue}`;
    return `${task.id} (${task.name}): ${task.dueAt ? `until ${task.dueAt.toISOString()}` : where}`;
  });
  const permits = node.permits.map(({ limit, key, task, heldBy }) => {
    const until = heldBy === "node" ? "the node is back or forgotten" : "its call ends";
    return `${limit}${key === undefined ? "" : ` for ${key}`}: taken by ${task}, until ${until}`;
  });
  output.facts(
    {
      name,
      state: failing ? `${shown}, failing` : shown,
      host: node.host || undefined,
      labels: Object.entries(node.labels).map(([label, value]) => `${label}=${value}`),
      drained: drain && `${age(drain.at)} ago${byWhom(drain)}`,
      unreachable: node.unreachable,
      calls: orNone(calls),
      waiting: orNone(waiting),
      permits: orNone(permits),
    },
    LABEL_WIDTH,
  );
  if (failing) output.note(failingText(node, failing));
  if (node.moreWaiting) output.note(`More tasks may be waiting: etask tasks list --node ${name}`);
  if (node.calls.some(({ status }) => status === "abandoned")) {
    output.note("An abandoned call keeps its slot until its method ends or the agent restarts.");
  }
}

/** Says that a node is forgotten, and what became of its tasks. */
export function printForgotten(
  { output }: Cli,
  { name, cancelled, kept, ids }: ForgetNodeReport & { readonly name: string },
): void {
  output.line(`Node ${name} was removed from the list`);
  if (cancelled > 0) output.line(`Cancelled ${counted(cancelled, "task")}: ${firstFew(ids)}`);
  if (kept > 0) {
    output.line(
      `Kept ${counted(kept, "task")} for the next node of this name. ` +
        `To cancel: etask tasks cancel --node ${name}`,
    );
  }
}

function orNone(lines: readonly string[]): readonly string[] {
  return lines.length > 0 ? lines : ["none"];
}
