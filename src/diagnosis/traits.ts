/** The traits of findings: labels by which `causes.ts` links a finding to its cause. */
import { digestOf } from "../base/values/digest.ts";
import { failureSummary, isOutcomeUnknown, type TaskFailure } from "../task/failure.ts";
import type { TaskView } from "../task/read/view.ts";
import type { FindingCode } from "./codes.ts";
import { classAndCodes, codesOf, isUnreached, nodeOf } from "./gist.ts";

/** Something that most tasks of a finding share. Every finding also has the trait of its code. */
export type Trait =
  | `code ${FindingCode}`
  | `${"type" | "queue" | "state" | "worker" | "release" | "node" | "tag"} ${string}`
  | FailureTrait
  | WaitTrait;

/** `end` precedes the reason why a task failed. `unreached`: its node could not be called. */
type FailureTrait = "failing" | "unreached" | "no node" | `${"error" | "end"} ${string}`;

/** `due`: a schedule's run has not started. `not back`: a task took that node down. */
type WaitTrait =
  | "due"
  | `waits for ${"node" | "label"} ${string}`
  | `${"limit" | "slots of" | "key for" | "stalled behind" | "not back"} ${string}`;

/** The trait of an error. It is the same for a task's full error and its attempts' summaries. */
export function errorTrait(error: TaskFailure): Trait {
  return `error ${classAndCodes(failureSummary(error))}`;
}

/** The traits of a task's type, queue, state and worker. */
export function locationTraits({ name, queue, state, worker }: TaskView): Trait[] {
  return [`type ${name}`, `queue ${queue}`, `state ${state}`, `worker ${worker}`];
}

/** What more than half of these tasks share about their last failures. */
export function failureTraits(tasks: readonly TaskView[]): Trait[] {
  const groups = [...Map.groupBy(tasks.flatMap(traitsOfFailure), (trait) => trait).values()];
  return groups.flatMap((same) => (2 * same.length > tasks.length ? same.slice(0, 1) : []));
}

/** A task with an unknown outcome has none: a person must check it, whatever the cause. */
function traitsOfFailure(task: TaskView): Trait[] {
  const { error, name, reason, tags } = task;
  if (!error || isOutcomeUnknown(error)) return [];
  const { worker = task.worker, release } = task.attempts.findLast((each) => each.error) ?? {};
  const node = nodeOf(task);
  const traits: (Trait | false)[] = [
    "failing",
    `type ${name}`,
    `worker ${worker}`,
    `release ${release}`,
    `end ${reason}`,
    errorTrait(error),
    ...codesOf(error).map((code) => `error code ${code}` as const),
    node ? `node ${node}` : "no node",
    isUnreached(error) && "unreached",
    ...tags.map((tag) => `tag ${digestOf(tag)}` as const),
  ];
  return [...new Set(traits)].filter((trait) => typeof trait === "string");
}

/** The combinations of traits that the absence of these nodes explains. */
export function nodesAway(names: readonly string[]): Trait[][] {
  return names.flatMap((name) => [[`node ${name}`, "unreached"], [`waits for node ${name}`]]);
}
