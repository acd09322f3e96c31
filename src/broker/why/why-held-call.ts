/**
 * Explains for `why` a "held" call: a task for an agent that its `beforeCall` hook has postponed by
 * snoozing. A rolling reboot, for example, does so while another node is "out" (down or drained).
 * So the explanation also lists the nodes that are out.
 *
 * `state.refused` counts how often the task was put back before any agent had accepted its call.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { listAcceptances } from "../../task/nodes/acceptances.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import { hasSteps, hasYielded, isUnstarted, waitOf } from "../../task/records/current.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { isNodeDown, listNodes, type NodeView } from "../nodes/list.ts";
import { isRebooting } from "../nodes/reboots.ts";
import { because, type WhyReason } from "./reason.ts";
import { GRACE_MS } from "./rules.ts";

/** From this many snoozes on, a call is held "often". A single one may wait for a time of day. */
const SNOOZES_MIN = 2;

/**
 * Whether a task is scheduled because `beforeCall` has postponed it, rather than because it lacks
 * an agent, its handler has snoozed, or it is paused.
 */
export function isHeldCall({ state }: StoredTask): boolean {
  if (!state?.refused || waitOf(state) !== "time") return false;
  return !hasYielded(state) && !isPaused(state) && state.waitsFor !== undefined;
}

/**
 * Whether `beforeCall` has postponed a task repeatedly, and has not let it through since. This
 * stays true while the task is briefly pending or running for the next check.
 */
export async function isHeldOften(store: Store, now: number, task: StoredTask): Promise<boolean> {
  const { id, state, progress } = task;
  if (!state || (state.refused ?? 0) < SNOOZES_MIN) return false;
  if (state.state === "pending") return isUnstarted(state) && now - state.at < GRACE_MS;
  if (state.state !== "running") return isHeldCall(task);
  if (hasYielded(state) || hasSteps(state) || (state.agent ?? progress?.agent)) return false;
  return !(await listAcceptances(store)).some((call) => call.id === id);
}

/**
 * Gives the reason of the snooze, and the nodes that are out. `left` is the time until the next
 * check, as text; it is absent during a check.
 */
export async function whyHeldCall(
  store: Store,
  now: number,
  { id, waitsFor }: TaskView,
  left?: string,
): Promise<WhyReason> {
  const what = waitsFor ? `: ${waitsFor}` : "";
  const next = left === undefined ? "is checking again" : `checks again in ${left}`;
  const text = `It was postponed before its call, and ${next}${what}`;
  const out = (await listNodes(store)).filter(isOut);
  if (out.length === 0) return because("put-off", text, `etask tasks get ${id}`);
  return because("put-off", `${text}. Meanwhile ${outText(out, now)}`, "etask agents list --all");
}

function isOut(node: NodeView): boolean {
  return isNodeDown(node) || (node.drain !== undefined && !isRebooting(node));
}

/** The nodes that have been down or drained for longer than a restart takes; those down first. */
export function lastingAbsences(nodes: readonly NodeView[], now: number): NodeView[] {
  const sinceOf = (node: NodeView) => (isNodeDown(node) ? node.offSince : node.drain?.at);
  return nodes
    .filter((node) => isOut(node) && now - Number(sinceOf(node) ?? 0) >= GRACE_MS)
    .sort((a, b) => Number(isNodeDown(b)) - Number(isNodeDown(a)));
}

/** As in "node n2 is down (offline for 5m), and node n3 is drained". */
export function outText(nodes: readonly NodeView[], now: number): string {
  const down = nodes.filter(isNodeDown);
  const drained = nodes.filter((node) => !isNodeDown(node)).map(({ name }) => name);
  const ofDrained =
    drained.length === 1
      ? `node ${drained[0]} is drained`
      : `${drained.length} nodes are drained: ${firstFew(drained, 5)}`;
  const parts = [down.length > 0 && downText(down, now), drained.length > 0 && ofDrained];
  return parts.filter(Boolean).join(", and ");
}

function downText(nodes: readonly NodeView[], now: number): string {
  const how = ({ unreachable, offSince }: NodeView) => {
    if (unreachable) return "unreachable";
    return offSince ? `offline for ${ageText(now - offSince.getTime())}` : "offline";
  };
  const [only] = nodes;
  if (only && nodes.length === 1) return `node ${only.name} is down (${how(only)})`;
  const each = nodes.map((node) => `${node.name} (${how(node)})`);
  return `${nodes.length} nodes are down: ${firstFew(each, 5)}`;
}
