/**
 * Describes a group of failing or waiting tasks by its traits (labels for what they share), and by
 * the traits that it explains, so that `causes.ts` can link its finding to others. For example, "no
 * worker serves queue mail" explains `["queue mail", "state expired"]`, which are traits of "tasks
 * of queue mail expired".
 */

import type { RedactTask, WhyReason } from "../broker/why/reason.ts";
import { RULES } from "../broker/why/rules.ts";
import { readBounded } from "../store/bounded-reads.ts";
import type { Store } from "../store/store.ts";
import { isId } from "../task/keys/names.ts";
import { decodeSelector } from "../task/nodes/node-selector.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import type { FindingInternals } from "./finding.ts";
import { codesOf, failedStepIn, failurePrefix, isGeneric, nodeOf } from "./gist.ts";
import { errorTrait, failureTraits, nodesAway, type Trait } from "./traits.ts";

/** Most failed tasks of a group that are compared, and most levels of steps that are followed. */
const COMPARED_MAX = 5;
const DEPTH_MAX = 3;

/**
 * Reads an evenly spread sample of these failed tasks, starting with the newest. A workflow that
 * failed because of a step is represented by that step's task or error.
 */
export async function sampleOf(store: Store, ends: readonly { id: string }[]): Promise<TaskView[]> {
  const stride = Math.ceil(ends.length / COMPARED_MAX);
  const some = ends.toReversed().filter((_, index) => index % stride === 0);
  return (await readBounded(store, some, ({ id }, store) => originOf(store, id))).flatMap(
    (task) => task ?? [],
  );
}

async function originOf(store: Store, id: string, depth = 0): Promise<TaskView | undefined> {
  const task = await readOutline(store, id);
  const view = task && viewOf(task);
  if (view?.error?.code !== "STEP_FAILED") return view;
  const { cause = view.error } = view.error;
  const step = depth < DEPTH_MAX ? failedStepIn(view.error) : undefined;
  const child =
    step && isId(`${id}/${step}`) && (await originOf(store, `${id}/${step}`, depth + 1));
  return child && child.state === "failed" ? child : { ...view, error: cause };
}

/** A message prefix that names the error of the majority, and the node if all tasks share one. */
export function errorPrefix(failing: readonly TaskView[], see: RedactTask): string {
  const alike = Map.groupBy(failing, ({ error }) => (error ? errorTrait(error) : ""));
  const [task] = [...alike.values()].find(({ length }) => 2 * length > failing.length) ?? [];
  const isOneNode = new Set(failing.map(nodeOf)).size === 1;
  if (!task) {
    const node = isOneNode && failing[0] && nodeOf(see(failing[0]));
    return node ? `Different errors on node ${node}: ` : "";
  }
  const shown = see(task);
  return shown.error ? failurePrefix(shown.error, isOneNode ? nodeOf(shown) : undefined) : "";
}

/** Whether errors that have no code to tell them apart differ in the messages that are shown. */
export function hasDifferentMessages(failing: readonly TaskView[], see: RedactTask): boolean {
  const errors = failing.flatMap((task) => see(task).error ?? []);
  const withoutCodes = errors.filter((error) => codesOf(error).length === 0);
  return new Set(withoutCodes.map(({ message }) => message)).size > 1;
}

/** The links of failing tasks. If they are steps, `workflow` is the type of their workflow. */
export function failingLinks(
  tasks: readonly TaskView[],
  workflow: string | undefined,
): FindingInternals {
  const traits = failureTraits(tasks);
  const { name, error } =
    tasks.find((each) => each.error && traits.includes(errorTrait(each.error))) ?? {};
  if (!error) return { traits, failure: tasks[0]?.error };
  const nodeTraits = traits.filter((trait) => trait.startsWith("node "));
  const sameFailure = [errorTrait(error)];
  // Two task types that both throw `TypeError` hardly share a cause; with `ECONNREFUSED` they do.
  // A generic code, such as an exit code, is enough only if they fail on the same node.
  const linksTaskTypes = codesOf(error).some((code) => nodeTraits.length > 0 || !isGeneric(code));
  if (!linksTaskTypes) sameFailure.push(`type ${name}`);
  const delayedTypes = tasks.some(({ state }) => state !== "failed") ? [name, workflow] : [];
  const explains = delayedTypes.map((type): Trait[] => [`type ${type}`, "state scheduled"]);
  return { traits, failure: error, explains, explainsIfRoot: [[...sameFailure, ...nodeTraits]] };
}

/** Describes tasks that wait, given the first of them. */
export function waitingLinks(
  { code, limit, stalled, subject }: WhyReason,
  task: StoredTask | undefined,
  workflow: string | undefined,
): FindingInternals {
  if (!task || code === "worker-gone") return {};
  const { name, queue, state, worker, error } = viewOf(task);
  if (code === "expired") return { traits: [`type ${name}`, `queue ${queue}`, "state expired"] };
  const { calls } = task.state ?? {};
  const nodes = typeof calls === "string" ? [calls] : [];
  const labels = typeof calls === "object" ? decodeSelector(calls.labels).labels : {};
  const traits = nodes.map((node): Trait => `waits for node ${node}`);
  for (const pair of Object.entries(labels)) traits.push(`waits for label ${pair.join("=")}`);
  if (limit) traits.push(`limit ${limit.name}`);
  if (stalled && subject?.kind === "task") traits.push(`stalled behind ${subject.name}`);
  if (code === "key-missing") traits.push(`key for ${queue}`);
  if (code === "places-taken") traits.push(`slots of ${queue}`);
  // A divergence has its own cause and remedy, whatever else fails on that worker.
  const hasThrown = code === "replay-failed" && error?.code !== "REPLAY_DIVERGED";
  if (hasThrown) traits.push("failing", `type ${name}`, `worker ${worker}`);

  const scope: Trait = RULES[code]?.isOfQueue ? `queue ${queue}` : `type ${name}`;
  const explains = [state, "expired"].map((each): Trait[] => [scope, `state ${each}`]);
  if (workflow) explains.push([`type ${workflow}`, "state scheduled"]);
  if (code === "agent-away" || code === "agent-unreachable") explains.push(...nodesAway(nodes));
  if (code === "key-missing") explains.push([`key for ${queue}`]);
  if (code === "unknown-kind") explains.push(["code cannot-resume", scope]);
  if (code === "no-worker") explains.push(["code workers-missing"]);
  return { traits, explains };
}
