/**
 * Describes a group of failing or waiting tasks, so that the health warning (finding) about it can
 * be linked to its cause and its consequences.
 *
 * The description is a `FindingFacts`. `traits` are strings that describe the tasks, such as
 * `node n1`. `explains` has lists of traits: another finding with all traits of one list is a
 * consequence of this one. `resembles` works the same way, but only while this finding has no cause
 * itself.
 */

import { groupBy } from "../base/collections/group-by.ts";
import type { See, WhyReason } from "../broker/why/reason.ts";
import { RULES } from "../broker/why/rules.ts";
import { readBounded } from "../store/bounded-reads.ts";
import type { Store } from "../store/store.ts";
import { isId } from "../task/keys/names.ts";
import { decodeSelector } from "../task/nodes/node-selector.ts";
import { readOutline } from "../task/read/outline.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { errorTrait, failureTraits, nodesAway } from "./causes.ts";
import type { FindingFacts } from "./finding.ts";
import { codesOf, failedStepIn, failurePrefix, isGeneric, nodeOf } from "./gist.ts";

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
export function errorPrefix(failing: readonly TaskView[], see: See): string {
  const alike = groupBy(failing, ({ error }) => (error ? errorTrait(error) : ""));
  const [task] = [...alike.values()].find(({ length }) => 2 * length > failing.length) ?? [];
  const isOneNode = new Set(failing.map(nodeOf)).size === 1;
  if (!task) {
    const node = isOneNode && failing[0] && nodeOf(see(failing[0]));
    return node ? `Different errors on node ${node}: ` : "";
  }
  const seen = see(task);
  return seen.error ? failurePrefix(seen.error, isOneNode ? nodeOf(seen) : undefined) : "";
}

/** The facts of tasks that fail. `workflow` is the type of the one that they are steps of. */
export function failingFacts(
  tasks: readonly TaskView[],
  workflow: string | undefined,
): FindingFacts {
  const traits = failureTraits(tasks);
  const { name, error } =
    tasks.find((each) => each.error && traits.includes(errorTrait(each.error))) ?? {};
  if (!error) return { traits, failure: tasks[0]?.error };
  const sameErrorTrait = errorTrait(error);
  const node = traits.filter((trait) => trait.startsWith("node "));
  // A class alone is too common to connect task types; so is a generic code, except on one node.
  const linksTaskTypes = codesOf(error).some((code) => node.length > 0 || !isGeneric(code));
  const shared = linksTaskTypes ? [sameErrorTrait] : [sameErrorTrait, `type ${name}`];
  const waiting = tasks.some(({ state }) => state !== "failed") ? [name, workflow] : [];
  return {
    traits,
    failure: error,
    explains: waiting.map((type) => [`type ${type}`, "state scheduled"]),
    resembles: [[...shared, ...node]],
  };
}

/** The facts of tasks that wait, given the first of them. */
export function waitingFacts(
  { code, limit, stalled, subject }: WhyReason,
  task: StoredTask | undefined,
  workflow: string | undefined,
): FindingFacts {
  if (!task || code === "worker-gone") return {};
  const { name, queue, state, worker } = viewOf(task);
  if (code === "expired") return { traits: [`type ${name}`, `queue ${queue}`, "state expired"] };
  const { calls } = task.state ?? {};
  const nodes = typeof calls === "string" ? [calls] : [];
  const labels = typeof calls === "object" ? decodeSelector(calls.labels).labels : {};
  const scopeTrait = RULES[code]?.isOfQueue ? `queue ${queue}` : `type ${name}`;
  const traits = [
    ...nodes.map((node) => `waits for node ${node}`),
    ...Object.entries(labels).map((pair) => `waits for label ${pair.join("=")}`),
    ...(limit ? [`limit ${limit.name}`] : []),
    ...(stalled && subject?.kind === "task" ? [`stalled behind ${subject.name}`] : []),
    ...(code === "key-missing" ? [`key for ${queue}`] : []),
    ...(code === "places-taken" ? [`slots of ${queue}`] : []),
    ...(code === "replay-failed" ? ["failing", `type ${name}`, `worker ${worker}`] : []),
  ];
  const explains = [
    [scopeTrait, `state ${state}`],
    [scopeTrait, "state expired"],
    ...(workflow ? [[`type ${workflow}`, "state scheduled"]] : []),
    ...(code === "agent-away" || code === "agent-unreachable" ? nodesAway(nodes) : []),
    ...(code === "key-missing" ? [[`key for ${queue}`]] : []),
    ...(code === "unknown-kind" ? [["code cannot-resume", scopeTrait]] : []),
    ...(code === "no-worker" ? [["code workers-missing"]] : []),
  ];
  return { traits, explains };
}
