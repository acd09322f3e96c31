/** The steps of a task as displayed: name, state, start and end. */
import { signal, untracked } from "@preact/signals";
import { mapTaskName } from "../src/base/text/numbered-names.ts";
import type { TaskState, TreeBranch, TreeStep, TreeTry } from "../src/client/index.ts";
import { present } from "./parts/time.tsx";
import { lookOf, shownStateOf } from "./shown-state.ts";
import { type Span, withResumed } from "./stages.ts";
import { route } from "./state.ts";
import { type Mark, markOf } from "./step-marks.ts";

/** A step, or one of several tasks that form a step. */
export interface Part extends Span {
  readonly name: string;
  readonly kind: TreeStep["kind"];
  /** The id of its task, if it is one. */
  readonly id: string | undefined;
  /** The nodes of its task and of that task's steps. */
  readonly nodes?: string | undefined;
  /** Of one of many tasks that has no node: the beginning of its input. */
  readonly input?: string | undefined;
  /** Determines its shape and colour; the word is always shown, too. */
  readonly state: TaskState;
  readonly word: string;
  readonly mark?: Mark | undefined;
  /** Identifies it within the whole tree. */
  readonly ref: string;
  /** None if it has needed only one. */
  readonly tries: readonly TreeTry[];
  /** Of a task: when it entered its queue. */
  readonly queued: number | undefined;
  /** Its first start. */
  readonly started: number | undefined;
  /** Its error or another remark. */
  readonly error: string | undefined;
  /** If it consists of many tasks: their number by state, and the common prefix of their ids. */
  readonly many: { readonly counts: TreeStep["shownCounts"]; readonly prefix: string } | undefined;
  readonly parts: readonly Part[];
  /** The names of signals that it has not read yet. */
  readonly unread: readonly string[];
  /** Set if it stands for several steps of a loop. */
  readonly fold?: { readonly count: number; readonly isOpen: boolean };
}

/** The task itself as a part, with its steps. `isItem`: it is counted as one of many. */
export function partOf({ task, steps, unread }: TreeBranch, name = task.id, isItem = false): Part {
  const { id, state, tries = [], createdAt, startedAt, finishedAt, error } = task;
  const look = lookOf(shownStateOf(task));
  const word = task.waitsForNode && !isItem ? "waiting" : look.word;
  const undos = new Map(steps.map((step) => [step.undoes, step]));
  const parts = steps.map((step) => ({
    ...stepOf(step, task),
    mark: markOf(step, undos.get(step.name)),
    isUndo: step.undoes !== undefined,
  }));
  return {
    ...{ id, name, kind: "task", many: undefined, unread, tries, ref: id },
    nodes: task.nodes ?? task.waitsForNode,
    input: task.waitsForNode ? undefined : task.input,
    state: look.state,
    word: task.hasLateResult ? `${word}, has a late result` : word,
    from: Date.parse(createdAt),
    queued: Date.parse(task.queuedAt ?? createdAt),
    started: startedAt ? Date.parse(startedAt) : undefined,
    to: finishedAt ? Date.parse(finishedAt) : undefined,
    error: state === "succeeded" ? undefined : error,
    parts: withResumed(parts, task),
  };
}

function stepOf(step: TreeStep, parent: TreeBranch["task"]): Part {
  const part = ownPartOf(step, parent);
  const { instead, resolved } = step;
  if (resolved) return { ...part, word: resolved.by ? `resolved by ${resolved.by}` : "resolved" };
  return instead === undefined ? part : { ...part, error: `replaced by ${instead}` };
}

function ownPartOf(step: TreeStep, parent: TreeBranch["task"]): Part {
  const { name, kind, at, error, counts, tasks, tries = [] } = step;
  const [only] = tasks;
  if (kind === "task" && only) return partOf(only, name);
  const to = endOf(step, parent);
  // The ids of its tasks have a form of the name that is fit for them.
  const prefix = only ? only.task.id.replace(/\d+$/, "") : `${parent.id}/${name}.`;
  return {
    ...{ name, kind, error, id: undefined, queued: undefined, unread: [], tries },
    ref: `${parent.id}#${name}#${at}`,
    started: Date.parse(at),
    ...howIs(step, parent, to),
    from: Date.parse(at),
    to,
    many: kind === "tasks" ? { counts: step.shownCounts ?? counts, prefix } : undefined,
    parts: tasks.map((each) => partOf(each, mapTaskName(name, each.task.id), true)),
  };
}

function endOf(
  { kind, at, endedAt, droppedAt, until }: TreeStep,
  parent: TreeBranch["task"],
): number | undefined {
  // A step that the handler does not await ends with the handler.
  const recorded = endedAt ?? droppedAt ?? parent.finishedAt;
  const end = recorded ? Date.parse(recorded) : undefined;
  if (kind !== "time" || until === undefined) return end;
  // A sleep is over at its time, although a paused workflow records that much later.
  const due = Math.max(Date.parse(at), Date.parse(until));
  return due <= (end ?? untracked(present)) ? due : end;
}

function howIs(
  { kind, state, lost, droppedAt, counts = {} }: TreeStep,
  parent: TreeBranch["task"],
  end: number | undefined,
): Pick<Part, "state" | "word"> {
  if (state === "done") return { state: "succeeded", word: "done" };
  if (state === "failed") return { state: "failed", word: "failed" };
  if (lost) return { state: "cancelled", word: "lost its race" };
  const isCancelled = parent.cancelling || parent.state === "cancelled";
  if (droppedAt && isCancelled) return { state: "cancelled", word: "cancelled" };
  if (droppedAt || parent.finishedAt) return { state: "cancelled", word: "dropped" };
  if (kind === "time") return { state: "scheduled", word: end ? "elapsed" : "sleeping" };
  if (kind !== "tasks") return { state: "scheduled", word: "waiting" };
  if (parent.stopping) return lookOf("stopping");
  return counts.running || !counts.pending
    ? { state: "running", word: "running" }
    : { state: "pending", word: "waiting" };
}

/** Names for steps that are not tasks. */
export const KIND_NAMES: Readonly<Record<Part["kind"], string>> = {
  function: "function",
  task: "",
  tasks: "",
  time: "sleep",
  signal: "signal",
};

/** A key among siblings; an open wait for a signal may follow earlier ones with the same name. */
export function keyOf({ name, kind, to, fold, ref }: Part): string {
  if (fold) return ref;
  return kind === "signal" && to === undefined ? `${name}?` : name;
}

/** Whether this part is the task that is shown, or contains it among many. */
export function isHere({ id, many }: Part): boolean {
  const { name: page, query } = route.value;
  const name = query.get("open") ?? page;
  return id === name || (many !== undefined && name.startsWith(many.prefix));
}

/** The `ref` of the part whose details are shown. */
export const chosenStep = signal<string | undefined>(undefined);

/** The properties of a part's row or box. Its button gives keyboards the same click. */
export function choosing({ ref }: Part): { onClick(event: Event): void } {
  return {
    onClick: ({ target }) => {
      chosenStep.value = (target as Element).closest("a") ? undefined : ref;
    },
  };
}

/** How often it was tried, if more than once. */
export function triesOf({ tries }: Part): string {
  const count = tries.at(-1)?.attempt ?? 0;
  return count > 1 ? `${count} tries` : "";
}
