/**
 * Finds the child tasks that explain a workflow's wait, for `why`. `OpenChildren` proposes some by
 * their records. Each gets the reasons that `why` would give for it, which for a nested workflow
 * continues the search. The child whose reason matters most comes first.
 *
 * One search explains a bounded number of tasks, however wide and deep the workflow is.
 */

import { sampleSize } from "../../store/sampling.ts";
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { type OpenChild, OpenChildren } from "./open-children.ts";
import { type WhyCode, type WhyReason, withDetails, withoutStep, withStepOf } from "./reason.ts";
import { isReportedSoon, needsAction } from "./rules.ts";

/** The most tasks that one search explains. `sampleSize` picks one of the two numbers. */
const EXPLAINED_MAX = { full: 12, small: 6 };

/** How much the reason of a child matters, the most important first. */
const RANK = { broken: 0, trouble: 1, reboot: 2, waits: 3, runs: 4, queued: 5 } as const;

const RUNS: readonly WhyCode[] = ["running", "at-node"];
/** Such a child usually waits behind the workflow's other children, whose reasons say more. */
const QUEUED: readonly WhyCode[] = ["next", "places-taken", "queue-limit", "strict-order", "limit"];

/** An unfinished child task, with all its reasons in one. */
export interface ExplainedChild extends OpenChild {
  readonly reason: WhyReason;
}

type ReasonsOf = (task: StoredTask) => Promise<readonly WhyReason[]>;

/** One search. `reasonsOf` explains a task, and calls this search again for a workflow. */
export class StepSearch {
  readonly #reasonsOf: ReasonsOf;
  readonly #openChildren: OpenChildren;
  /** The ranks of the explained tasks by id. A workflow takes over that of its first child. */
  readonly #ranks = new Map<string, number>();
  #explanationsLeft: number;

  constructor(store: Store, reasonsOf: ReasonsOf) {
    this.#reasonsOf = reasonsOf;
    this.#openChildren = new OpenChildren(store);
    this.#explanationsLeft = sampleSize(store, EXPLAINED_MAX);
  }

  /** Explains some unfinished children, at most one of each map, the most important first. */
  async childrenOf(workflow: StoredTask): Promise<readonly ExplainedChild[]> {
    if (this.#explanationsLeft === 0) return [];
    const explained: (ExplainedChild & { readonly rank: number })[] = [];
    for (const child of await this.#openChildren.of(workflow)) {
      const reason = await this.explain(child.task);
      if (!reason) continue;
      const rank = this.#ranks.get(child.id) ?? RANK.waits;
      explained.push({
        ...child,
        reason,
        rank: child.reboots ? Math.min(rank, RANK.reboot) : rank,
      });
    }
    explained.sort((a, b) => a.rank - b.rank);
    if (explained[0]) this.#ranks.set(workflow.id, explained[0].rank);
    return explained.filter((child) => child === explained.find(({ step }) => step === child.step));
  }

  /** All reasons of a child task in one; `undefined` once the search has reached its bound. */
  async explain(task: StoredTask): Promise<WhyReason | undefined> {
    if (this.#explanationsLeft === 0) return undefined;
    this.#explanationsLeft -= 1;
    const all = await this.#reasonsOf(task);
    // Where an attempt runs is of interest only if nothing else is known.
    const reasons = all.length > 1 ? all.filter(({ code }) => code !== "running") : all;
    const ofChild = this.#ranks.get(task.id);
    const ranks = reasons.map(
      (each) => (each.code === "steps" ? ofChild : undefined) ?? rankOf(each),
    );
    this.#ranks.set(task.id, Math.min(...ranks));
    return joined(reasons);
  }
}

function rankOf(reason: WhyReason): number {
  if (needsAction(reason)) return RANK.broken;
  if (isReportedSoon(reason)) return RANK.trouble;
  if (RUNS.includes(reason.code)) return RANK.runs;
  return QUEUED.includes(reason.code) ? RANK.queued : RANK.waits;
}

/** The first reason with its advice, and the facts of the others. */
function joined([first, ...others]: readonly WhyReason[]): WhyReason | undefined {
  if (!first || others.length === 0) return first;
  const facts = others.map((reason) => withoutStep(reason).text);
  return withStepOf(withDetails(withoutStep(first), facts), first);
}
