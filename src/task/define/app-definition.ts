/**
 * Lets other code read and change the options that a user has passed to `createApp`. CLI commands,
 * isolated handlers and test helpers load the user's module, and need this to find the app's tasks
 * or to override options before the app is created.
 */
import { processWide } from "../../base/process/process-wide.ts";
import { digestOf } from "../../base/values/digest.ts";
import type { RegisteredTask } from "./task.ts";

/** The options of `createApp`. `app/app.ts` adds the other fields, whose types are out of reach. */
export interface AppDefinition {
  readonly tasks?: readonly RegisteredTask[] | undefined;
  readonly name?: string | undefined;
}

/**
 * Describes an app by the name and tasks that `createApp` gets. An isolated runner loads the user's
 * modules again, and recognizes by it the app to which its task will be added.
 */
export function signatureOf({ name = "", tasks = [] }: AppDefinition): string {
  return digestOf([name, ...tasks.map((task) => task.name)]);
}

/** For each task from `app.addTasks`, the signature of that app. */
export const ADDED_TO: WeakMap<RegisteredTask, string> = new WeakMap();

/**
 * The property in which an app, and the promise from `createApp`, holds its options. The symbol is
 * registered, so that all copies of etask in a process agree on it.
 */
export const DEFINITION: unique symbol = Symbol.for("etask.definition");

/** The options of an app or of its promise; `undefined` for any other value. */
export function appDefinitionOf(value: unknown): AppDefinition | undefined {
  return Object(value)[DEFINITION];
}

/**
 * Code that loads a user's module sets `change` first. `createApp` then passes its options through
 * that function.
 */
export const APP_OVERRIDE: { change?: ((options: AppDefinition) => AppDefinition) | undefined } =
  processWide("override", () => ({}));
