/**
 * Explains for `why` a task for an agent that its `beforeCall` hook has postponed by snoozing (the
 * reason `put-off`). A rolling reboot, for example, does so while another node is down or drained.
 * So the explanation also lists the nodes that are unavailable.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { listAcceptances } from "../../task/nodes/acceptances.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import {
  hasSnoozedOrSlept,
  hasSteps,
  waitOf,
  waitsForFirstStart,
} from "../../task/records/current.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { isNodeDown, listNodes, type NodeView } from "../nodes/list.ts";
import { isRebooting } from "../nodes/reboots.ts";
import { because, type WhyReason } from "./reason.ts";
import { GRACE_MS } from "./rules.ts";

/** This many snoozes count as "often". A single one may just wait for a time of day. */
const SNOOZES_MIN = 2;

/**
 * Whether a task is scheduled because `beforeCall` has postponed it, rather than because it lacks
 * an agent, its handler has snoozed, or it is paused.
 */
export function isPostponedCall({ state }: StoredTask): boolean {
  // `refused` counts how often the task was given back before any agent had accepted its call.
  if (!state?.refused || waitOf(state) !== "time") return false;
  const hasHandlerSnoozed = hasSnoozedOrSlept(state);
  return !hasHandlerSnoozed && !isPaused(state) && state.waitsFor !== undefined;
}

/**
 * Whether `beforeCall` has postponed a task repeatedly, and has not let it through since. This
 * stays true while the task is briefly pending or running for the next check.
 */
export async function isPostponedOften(
  store: Store,
  now: number,
  task: StoredTask,
): Promise<boolean> {
  const { id, state, progress } = task;
  if (!state || (state.refused ?? 0) < SNOOZES_MIN) return false;
  // A task that has been pending for longer than a moment waits for something else.
  if (state.state === "pending") return waitsForFirstStart(state) && now - state.at < GRACE_MS;
  if (state.state !== "running") return isPostponedCall(task);
  // A running task is still in `beforeCall` unless something shows that its call has begun.
  const hasGotFurther =
    hasSnoozedOrSlept(state) || hasSteps(state) || (state.agent ?? progress?.agent);
  return !hasGotFurther && !(await listAcceptances(store)).some((call) => call.id === id);
}

/**
 * Gives the reason of the snooze, and the unavailable nodes. `left` is the time until the next
 * check, as text; it is absent during a check.
 */
export async function whyPostponedCall(
  store: Store,
  now: number,
  { id, waitsFor }: TaskView,
  left?: string,
): Promise<WhyReason> {
  const what = waitsFor ? `: ${waitsFor}` : "";
  const next = left === undefined ? "is checking again" : `checks again in ${left}`;
  const text = `It was postponed before its call, and ${next}${what}`;
  const unavailable = (await listNodes(store)).filter(isUnavailable);
  if (unavailable.length === 0) return because("put-off", text, `etask tasks get ${id}`);
  const meanwhile = `Meanwhile ${unavailableNodesText(unavailable, now)}`;
  return because("put-off", `${text}. ${meanwhile}`, "etask agents list --all");
}

function isUnavailable(node: NodeView): boolean {
  return isNodeDown(node) || (node.drain !== undefined && !isRebooting(node));
}

/** The nodes that have been down or drained beyond the grace period; those down first. */
export function longUnavailableNodes(nodes: readonly NodeView[], now: number): NodeView[] {
  const sinceOf = (node: NodeView) => (isNodeDown(node) ? node.offSince : node.drain?.at);
  return nodes
    .filter((node) => isUnavailable(node) && now - Number(sinceOf(node) ?? 0) >= GRACE_MS)
    .sort((a, b) => Number(isNodeDown(b)) - Number(isNodeDown(a)));
}

/** As in "node n2 is down (offline for 5m), and node n3 is drained". */
export function unavailableNodesText(nodes: readonly NodeView[], now: number): string {
  const down = nodes.filter(isNodeDown);
  const drained = nodes.filter((node) => !isNodeDown(node)).map(({ name }) => name);
  const texts = down.length > 0 ? [downText(down, now)] : [];
  if (drained.length === 1) texts.push(`node ${drained[0]} is drained`);
  if (drained.length > 1)
    texts.push(`${drained.length} nodes are drained: ${firstFew(drained, 5)}`);
  return texts.join(", and ");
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
