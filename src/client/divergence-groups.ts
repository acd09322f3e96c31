/**
 * Groups paused workflows for display, before an operator lets them continue with the present code.
 * A workflow has a *divergence* when its code requests a different step than the one recorded in
 * its history. Both the command line and the dashboard list each distinct divergence once.
 */
import type { RetryDivergence } from "../task/define/control.ts";

/** A paused workflow with its divergence. */
export type DivergedWorkflow = RetryDivergence & { readonly id: string };

/** Workflows that have the same divergence. */
export interface DivergenceGroup {
  readonly divergence: RetryDivergence;
  readonly ids: string[];
}

/** Groups workflows by their divergence, the most frequent first. */
export function byDivergence(workflows: readonly DivergedWorkflow[]): DivergenceGroup[] {
  const groups = new Map<string, DivergenceGroup>();
  for (const { id, ...divergence } of workflows) {
    const key = JSON.stringify([divergence.requested, divergence.recorded, divergence.undosAtRisk]);
    const group: DivergenceGroup = groups.get(key) ?? { divergence, ids: [] };
    group.ids.push(id);
    groups.set(key, group);
  }
  return [...groups.values()].sort((one, other) => other.ids.length - one.ids.length);
}
