/**
 * Tracks the calls of `testApp` that are open in this process, so that a test never reaches a real
 * store by accident.
 *
 * While a test app is open, it replaces the app that was passed to `testApp`, and every app on a
 * real store (one that outlives the process). If such an app is open already, it forwards its
 * members to the test's app. If it opens during the test, it does so on the test's store and clock,
 * without its schedules, and closes with the test.
 */

import { processWide } from "../base/process/process-wide.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Store } from "../store/store.ts";
import { appDefinitionOf } from "../task/define/app-definition.ts";
import { callerHost } from "../task/define/bindings.ts";
import type { HandlerApp } from "../task/define/context.ts";
import type { AppOptions, AppPlan } from "./app-options.ts";

/** A test, as other apps see it. */
export interface OpenTest {
  readonly store: Store;
  readonly clock: Clock;
  /** The test's app. It changes when the test simulates a restart. */
  readonly app: HandlerApp;
  /** The other apps that were opened on the test's store, by their original options. */
  readonly guests: Map<AppOptions, Promise<HandlerApp>>;
}

/** The open tests of this process, the newest last. */
export const OPEN_TESTS: Set<OpenTest> = processWide("tests", () => new Set<OpenTest>());

/** Whether an app runs on a test's store, and so has a clock that only the test moves. */
export function isTestApp({ given }: AppPlan): boolean {
  return [...OPEN_TESTS].some(({ store }) => store === given);
}

/**
 * The test whose app replaces the app with this plan (its checked options); `undefined` if none
 * does. If several tests are open, the one to which the calling code belongs wins, and otherwise
 * the newest.
 */
export function testFor({ given, definition, isReal }: AppPlan): OpenTest | undefined {
  if (OPEN_TESTS.size === 0) return undefined;
  const open = [...OPEN_TESTS];
  // An app that is already on a test's store is not replaced.
  if (open.some(({ store }) => store === given)) return undefined;
  const tests = open.filter(({ app }) => isReal || appDefinitionOf(app) === definition);
  return tests.find(({ store }) => store === callerHost()?.place) ?? tests.at(-1);
}
