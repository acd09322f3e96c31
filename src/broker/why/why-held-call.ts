/** Explains a call that its task's `beforeCall` has postponed. */
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import { hasYielded, waitOf } from "../../task/records/current.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { isNodeDown, listNodes, type NodeView } from "../nodes/list.ts";
import { because, type WhyReason } from "./reason.ts";

/** Whether a task has been postponed before its call, and not for want of an agent. */
export function isHeldCall({ state }: StoredTask): boolean {
  if (!state?.refused || waitOf(state) !== "time") return false;
  return !hasYielded(state) && !isPaused(state) && state.waitsFor !== undefined;
}

/** The reason of the snooze, and the nodes that are down: those are what a rollout waits for. */
export async function whyHeldCall(
  store: Store,
  now: number,
  { id, waitsFor }: TaskView,
  left: string,
): Promise<WhyReason> {
  const what = waitsFor ? `: ${waitsFor}` : "";
  const text = `It was postponed before its call, and checks again in ${left}${what}`;
  const down = (await listNodes(store)).filter(isNodeDown);
  if (down.length === 0) return because("put-off", text, `etask tasks edit ${id} --in 0`);
  return because("put-off", `${text}. Meanwhile ${downText(down, now)}`, "etask agents list --all");
}

/** As in "node n2 is down (offline for 5m)". */
export function downText(nodes: readonly NodeView[], now: number): string {
  const how = ({ unreachable, offSince }: NodeView) => {
    if (unreachable) return "unreachable";
    return offSince ? `offline for ${ageText(now - offSince.getTime())}` : "offline";
  };
  const [only] = nodes;
  if (only && nodes.length === 1) return `node ${only.name} is down (${how(only)})`;
  const each = nodes.map((node) => `${node.name} (${how(node)})`);
  return `${nodes.length} nodes are down: ${firstFew(each, 5)}`;
}
