/**
 * Lets random workflows repeat the names of their steps, and checks what the engine makes of that.
 *
 * A program gives each step a name of its own, its *label*. Just before the engine numbers a name,
 * the label is replaced by a name that many steps share. So the checks know which step each use
 * is, and the engine does not.
 */
import type { Clock } from "../../src/base/time/clock.ts";
import { attachedKey, isUndoKey, ownKey } from "../../src/task/steps/forgotten-steps.ts";
import { hasSucceeded } from "../../src/task/steps/manual-retry.ts";
import type { StepKind } from "../../src/task/steps/step-record.ts";
import type { Use } from "../../src/worker/steps/engine/repeated-names.ts";
import { Workflow } from "../../src/worker/steps/engine/workflow.ts";

/** Which steps share a name, and who hears of the results. */
export interface UsesOptions {
  /** The shared name, or `undefined` to keep the label. */
  nameOf(label: string, kind: StepKind, input: unknown): string | undefined;
  /** Whether a handler may have awaited its own I/O. */
  hasOwnIo(): boolean;
  onWrong(id: string, what: string): void;
  /** Called for a refusal that the rules allow. */
  onRefused(reason: string, id: string): void;
  /** Called for each use after the first. */
  onRepeated?(): void;
}

/** The step for which a key was recorded. */
export interface Owner {
  readonly label: string;
  readonly kind: StepKind;
  /** The name with its number. */
  readonly name: string;
  /** For each order in which events have come before its request: those events, as one text. */
  readonly orders: Set<string>;
}

/** What one call of a handler has done. */
interface Call {
  events: string;
  /** The names whose uses have come in another order than before. */
  readonly reordered: Set<string>;
  /** What is wrong if the engine starts the steps of the present reaction. */
  readonly repeats: string[];
  /** By name, what is wrong if a second use goes ahead. A single one is a step like any other. */
  readonly swaps: Map<string, string>;
  isRefused?: true;
}

/** What is known of one workflow. */
interface Story {
  /** Its numbers have shifted in a way that etask does not promise to notice. */
  isUnjudged?: boolean;
  /** That of its latest attempt. */
  fence: number;
  readonly owners: Map<string, Owner>;
}

const USES = new WeakMap<Clock, Uses>();

const { useOf } = Workflow.prototype;
Workflow.prototype.useOf = function (this: Workflow, label, kind, isUnique, firstRecordOf) {
  const uses = isUnique ? undefined : USES.get(this.host.runtime.clock);
  const name = uses?.options.nameOf(label, kind, this.host.spec.input);
  const use = useOf.call(this, name ?? label, kind, isUnique, firstRecordOf);
  if (!uses || name === undefined) return use;
  const goesAhead = this.undos.phase !== "undo" && !this.scope.closed;
  if (goesAhead) uses.check(this, use, label, kind);
  // The program answers a wait by its label.
  return { ...use, givenName: label };
};

const { deliver } = Workflow.prototype;
Workflow.prototype.deliver = function (this: Workflow, step, event) {
  const uses = USES.get(this.host.runtime.clock);
  uses?.noteEvent(this, step.key, "error" in event.result);
  const reaction = deliver.call(this, step, event);
  if (uses) void reaction.then(() => uses.checkReaction(this));
  return reaction;
};

/** The uses of shared names in one world. */
export class Uses {
  readonly options: UsesOptions;
  readonly #stories = new Map<string, Story>();
  readonly #keys = new Map<string, string>();
  readonly #calls = new WeakMap<Workflow, Call>();

  constructor(options: UsesOptions) {
    this.options = options;
  }

  /** Applies to the apps with this clock. */
  watch(clock: Clock): void {
    USES.set(clock, this);
  }

  /** The steps of a workflow by their keys, the latest request last. */
  ownersIn(id: string): ReadonlyMap<string, Owner> {
    return this.#stories.get(id)?.owners ?? new Map();
  }

  /** The own key that a step has got in an attempt. */
  keyOf(id: string, fence: number, label: string): string {
    return this.#keys.get(`${id}@${fence} ${label}`) ?? label;
  }

  /** A handler receives the end of a step. The undos of losers are no part of its order. */
  noteEvent(workflow: Workflow, key: string, isFailure: boolean): void {
    const label = this.ownersIn(workflow.host.attempt.id).get(key)?.label ?? ownKey(key);
    if (!isUndoKey(key)) this.#callOf(workflow).events += ` ${label}${isFailure ? " fails" : ""}`;
  }

  /** Judges one use. */
  check(workflow: Workflow, use: Use, label: string, kind: StepKind): void {
    const { id, fence } = workflow.host.attempt;
    const story: Story = this.#stories.get(id) ?? { fence, owners: new Map<string, Owner>() };
    this.#stories.set(id, story);
    this.#keys.set(`${id}@${fence} ${label}`, ownKey(use.key));
    // An attempt that has lost its task stores nothing.
    if (fence < story.fence) return;
    story.fence = fence;

    const { owners } = story;
    const { events, reordered, repeats, swaps } = this.#callOf(workflow);
    const recorded = recordedOwners(workflow, owners);
    const owner = recorded.get(use.key);
    const orders = (owner?.orders ?? new Set<string>()).add(events);
    const [formerKey] =
      [...recorded].find(([key, other]) => other.label === label && key !== use.key) ?? [];
    const isOther = owner !== undefined && owner.label !== label;
    story.isUnjudged ||= isOther && !use.refusal && followsRerunOfCaught(workflow, use);
    if (story.isUnjudged) return;
    if (isOther || formerKey || orders.size > 1) reordered.add(use.givenName);
    if (use.refusal) {
      this.#judgeRefusal(workflow, use.refusal, reordered.has(use.givenName));
      return;
    }

    const former = workflow.history.records.get(formerKey ?? "");
    if (isOther) {
      swaps.set(use.givenName, `${label} has got ${use.name}, the record of ${owner.label}`);
    } else if (former && hasSucceeded(former, workflow.journal.tasks.get(formerKey ?? ""))) {
      repeats.push(`${label} has succeeded, and begins again as ${use.name}`);
    }
    const isLater = use.name !== use.givenName;
    const hasLater = [...recorded.values()].some(({ name }) => name === `${use.givenName}#2`);
    const swap = swaps.get(use.givenName);
    if (swap && (isLater || hasLater)) this.options.onWrong(id, swap);
    if (isLater) this.options.onRepeated?.();
    owners.delete(use.key);
    owners.set(use.key, { label, kind, name: use.name, orders });
  }

  /** The handler has reacted to an event. The engine may still refuse what it has requested. */
  checkReaction(workflow: Workflow): void {
    const { isRefused, reordered, repeats } = this.#callOf(workflow);
    const { misuse, names, host } = workflow;
    if (isRefused || workflow.isClosed || workflow.undos.phase) return;
    if (this.#stories.get(host.attempt.id)?.isUnjudged) return;
    if (misuse && misuse === names.movedError) {
      this.#judgeRefusal(workflow, misuse, reordered.size > 0);
    } else for (const what of repeats.splice(0)) this.options.onWrong(host.attempt.id, what);
  }

  #callOf(workflow: Workflow): Call {
    const call = this.#calls.get(workflow) ?? {
      events: "",
      reordered: new Set<string>(),
      repeats: [],
      swaps: new Map<string, string>(),
    };
    this.#calls.set(workflow, call);
    return call;
  }

  #judgeRefusal(workflow: Workflow, { message }: Error, isReordered: boolean): void {
    const { host, open } = workflow;
    this.#callOf(workflow).isRefused = true;
    const { options } = this;
    const { id } = host.attempt;
    const isWaiting = [...open].some(({ kind }) => kind === "signal");
    if (options.hasOwnIo() && message.includes("awaited I/O")) options.onRefused("own I/O", id);
    else if (isWaiting && message.includes("still waits")) options.onRefused("an open wait", id);
    else if (isReordered) options.onRefused("another order", id);
    else options.onWrong(id, `a name is refused without a reason: ${message}`);
  }
}

/** workflows.md: "a rerun of a failure whose `catch` has used the failed step's own name again". */
function followsRerunOfCaught({ history, journal, lastDelivered }: Workflow, use: Use): boolean {
  const wasInCatch = history.records.get(use.key)?.record.handles?.includes(lastDelivered);
  const hasEndedWorkflow = Object.hasOwn(journal.notes.fatal ?? {}, lastDelivered);
  return wasInCatch === true && !hasEndedWorkflow && history.failuresInReaction.length === 0;
}

/** Those whose step or undo had a record when the handler was called. */
function recordedOwners({ history }: Workflow, owners: Story["owners"]): Story["owners"] {
  const isRecorded = (key: string) =>
    history.records.has(key) || history.records.has(attachedKey(key, "undo"));
  return new Map([...owners].filter(([key]) => isRecorded(key)));
}

/** One name for all steps, or one for each kind. */
export function sharedName(kind: StepKind, isForAll: boolean): string {
  return isForAll ? "use" : `use-${kind}`;
}
