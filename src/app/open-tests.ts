/**
 * While a test app is open, it stands in for every app on a real store, and for the app that it was
 * given. An app that is open already forwards its members to the test's app. One that opens during
 * the test does so on the test's store and clock, without its schedules, and closes with the test.
 */

import { processWide } from "../base/process/process-wide.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Store } from "../store/store.ts";
import { appDefinitionOf } from "../task/define/app-definition.ts";
import { hostHere } from "../task/define/bindings.ts";
import type { HandlerApp } from "../task/define/context.ts";
import type { AppOptions, AppPlan } from "./app-options.ts";

/** A test, as other apps see it. */
export interface OpenTest {
  readonly store: Store;
  readonly clock: Clock;
  /** Its app; another one after a restart. */
  readonly app: HandlerApp;
  /** The other apps that were opened on its store, by their definitions. */
  readonly guests: Map<AppOptions, Promise<HandlerApp>>;
}

/** The open tests of this process, the newest last. */
export const OPEN_TESTS: Set<OpenTest> = processWide("tests", () => new Set<OpenTest>());

/** Whether an app is that of a test, whose clock moves only when the test moves it. */
export function isTestApp({ given }: AppPlan): boolean {
  return [...OPEN_TESTS].some(({ store }) => store === given);
}

/** The test that stands in for an app. Of several: that of the running code, or the newest. */
export function testFor({ given, definition, isReal }: AppPlan): OpenTest | undefined {
  if (OPEN_TESTS.size === 0) return undefined;
  const open = [...OPEN_TESTS];
  if (open.some(({ store }) => store === given)) return undefined;
  const tests = open.filter(({ app }) => isReal || appDefinitionOf(app) === definition);
  return tests.find(({ store }) => store === hostHere()?.place) ?? tests.at(-1);
}
