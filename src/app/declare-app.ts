/**
 * When an app opens, this stores the limits and schedules that its code declares, so that all
 * processes see them. All of them are checked before the first is written. So if the new code is
 * refused, the definitions of the code that is still running stay in place.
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

/**
 * Collects the limits and schedules from the app's options, with all checks that need no store. An
 * app that only serves a replay or a command declares nothing.
 *
 * @throws the errors about limits and schedules that are listed for `createApp`.
 */
export async function definitionsOf(plan: AppPlan): Promise<AppDefinitions> {
  const { name, registry, schedules, isDry, isForCommand } = plan;
  if (isDry || isForCommand) return { limits: [], schedules: [] };
  return {
    limits: limitsOfTasks(registry.tasks),
    schedules: await resolveDeclared(name, schedules, (task) => registry.find(task)),
  };
}

/**
 * Stores the definitions. Returns functions with which workers and Beats later compare them with
 * what is stored. `plain` is `store` seen through the app's codec. `plan.watched` is set under
 * `etask worker --watch`, whose definitions always apply.
 */
export async function declareApp(
  store: Store,
  plain: PlainStore,
  plan: AppPlan,
  { limits, schedules }: AppDefinitions,
): Promise<Compare[]> {
  const { registry, watched, clock, random } = plan;
  // The schedules are checked against the limits as they will be after the next line.
  await requireStorable(plain, schedules, asIfDeclared(store, limits, watched));
  const declared = limits.length > 0 ? [await declareLimits(store, limits, watched)] : [];
  if (schedules.length === 0) return declared;
  const compare = await declareSchedules(plain, { clock, random }, schedules, watched, store);
  // Marks and reports the stored schedules that this app no longer declares.
  await noteDropped(store, clock.now(), codeOf(plan, registry.names));
  return [...declared, compare];
}

/** When a worker starts: warns of stored schedules that do not match its code. Never rejects. */
export function reviewForWorker(store: Store, plan: AppPlan): Promise<void> {
  const code = codeOf(plan, plan.registry.runnable.names);
  return reviewSchedules(store, plan.clock.now(), code).catch(reportDeclarationFailure);
}

/** The names of the app, its schedules and its tasks. */
function codeOf({ name: app, schedules }: AppPlan, tasks: readonly string[]): AppCode {
  return { app, schedules: schedules.map(({ name }) => name), tasks };
}
