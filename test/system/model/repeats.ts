/**
 * Rule 19: the engine plays a program with repeated names, and the model plays it with distinct
 * ones. Both must do the same until the engine refuses a name for a reason that the rule gives.
 */

import { sharedName, Uses } from "../../../sim/repeats/uses.ts";
import { shown } from "../../../src/base/values/options.ts";
import type { RetryPlan } from "../../../src/index.ts";
import { keyOfStep } from "../../../src/task/steps/step-names.ts";
import { BUILT_IN } from "./bad-deploy.ts";
import type { Setting } from "./play-engine.ts";

/** Whether all steps of a workflow have one name, or those of one kind. */
export type Sharing = "all" | "kind";

/** Translates between the names of a program and those of the engine. */
export class Repeats {
  readonly uses: Uses;
  readonly violations: string[] = [];
  /** The first refusal that the rule allows. */
  refusal: { readonly reason: string; readonly at: number } | undefined;
  /** Whether a handler has begun a wait that is no step. */
  hasOwnIo = false;

  /** Without `repeats`, all names stay as they are. */
  constructor({ repeats, breaksAt = [] }: Setting, now: () => number) {
    // A deploy that removes a use beside another one stays unnoticed.
    const isShared = (label: string) => !BUILT_IN.test(label) && !breaksAt.includes(label);
    this.uses = new Uses({
      nameOf: (label, kind) =>
        repeats && isShared(label) ? sharedName(kind, repeats === "all") : undefined,
      hasOwnIo: () => this.hasOwnIo,
      onWrong: (_, what) => this.violations.push(`at ${now()} ms: ${what}`),
      onRefused: (reason) => {
        this.refusal ??= { reason, at: now() };
      },
    });
  }

  /** The key that a step, its undo or a task of its map would have without repeated names. */
  plainKey(id: string, key: string): string {
    for (const [own, { label, kind }] of this.uses.ownersIn(id)) {
      if (!key.startsWith(own) || !/^($|[.!])/.test(key.slice(own.length))) continue;
      return keyOfStep(label, kind) + key.slice(own.length);
    }
    return key;
  }

  /** The name under which the engine knows a step of the program. */
  nameOf(id: string, label: string): string {
    return [...this.uses.ownersIn(id).values()].findLast((it) => it.label === label)?.name ?? label;
  }

  /** A plan with the names of the program. */
  plainPlan(id: string, plan: RetryPlan): RetryPlan {
    const labels = new Map(this.#labelsBelow(id));
    const plain = (name: string) => labels.get(name) ?? name;
    const plainWarning = (warning: string) => {
      const [name] = [...labels].find(([it]) => warning.includes(`workflow ${shown(it)}`)) ?? [];
      return name ? warning.replace(shown(name), () => shown(plain(name))) : warning;
    };
    const [reruns, keeps] = [plan.reruns.map(plain), plan.keeps.map(plain)];
    return { ...plan, reruns, keeps, warnings: plan.warnings.map(plainWarning) };
  }

  #labelsBelow(id: string, names = "", labels = ""): [name: string, label: string][] {
    return [...this.uses.ownersIn(id)].flatMap(([key, { name, label }]) => [
      [names + name, labels + label] as [string, string],
      ...this.#labelsBelow(`${id}/${key}`, `${names}${name}/`, `${labels}${label}/`),
    ]);
  }
}
