/**
 * Stores the limits and schedules in the code of an app. All of them are checked before the first
 * is written, so an app that is refused leaves the running code's definitions in place.
 */
import {
  type Compare,
  reportDeclarationFailure,
} from "../broker/declarations/declaration-check.ts";
import { asIfDeclared, declareLimits, limitsOfTasks } from "../broker/limits/declare-limits.ts";
import {
  declareSchedules,
  requireStorable,
  resolveDeclared,
  type ScheduleInCode,
} from "../schedule/declare-schedules.ts";
import { type AppCode, noteDropped, reviewSchedules } from "../schedule/dropped-schedules.ts";
import type { Store } from "../store/store.ts";
import type { PlainStore } from "../store/views.ts";
import type { DeclaredLimit } from "../task/define/limit-options.ts";
import type { AppPlan } from "./app-options.ts";

/** The limits and schedules of an app. */
export interface AppDefinitions {
  readonly limits: readonly DeclaredLimit[];
  readonly schedules: readonly ScheduleInCode[];
}

/** Makes the checks that need no store. @throws what `createApp` says of limits and schedules. */
export async function definitionsOf(plan: AppPlan): Promise<AppDefinitions> {
  const { name, registry, schedules, isDry, isForCommand } = plan;
  if (isDry || isForCommand) return { limits: [], schedules: [] };
  return {
    limits: limitsOfTasks(registry.tasks),
    schedules: await resolveDeclared(name, schedules, (task) => registry.find(task)),
  };
}

/** Stores the definitions, and returns their comparisons with the store. `plain` has the codec. */
export async function declareApp(
  store: Store,
  plain: PlainStore,
  plan: AppPlan,
  { limits, schedules }: AppDefinitions,
): Promise<Compare[]> {
  const { registry, watched, clock, random } = plan;
  await requireStorable(plain, schedules, asIfDeclared(store, limits, watched));
  const declared = limits.length > 0 ? [await declareLimits(store, limits, watched)] : [];
  if (schedules.length === 0) return declared;
  const compare = await declareSchedules(plain, { clock, random }, schedules, watched, store);
  await noteDropped(store, clock.now(), codeOf(plan, registry.names));
  return [...declared, compare];
}

/** When a worker starts: warns of stored schedules that do not match its code. Never rejects. */
export function reviewForWorker(store: Store, plan: AppPlan): Promise<void> {
  const code = codeOf(plan, plan.registry.runnable.names);
  return reviewSchedules(store, plan.clock.now(), code).catch(reportDeclarationFailure);
}

function codeOf({ name: app, schedules }: AppPlan, tasks: readonly string[]): AppCode {
  return { app, schedules: schedules.map(({ name }) => name), tasks };
}
