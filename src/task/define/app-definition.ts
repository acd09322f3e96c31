/** Lets commands, isolated handlers and tests read and change the options of a user's app. */
import { processWide } from "../../base/process/process-wide.ts";
import type { RegisteredTask } from "./task.ts";

/** `AppOptions`. `app/app.ts` adds the other fields, because this layer cannot import them. */
export interface AppDefinition {
  readonly tasks?: readonly RegisteredTask[];
}

/** The field of an app, and of its promise, that holds its options; the same in every copy. */
export const DEFINITION: unique symbol = Symbol.for("etask.definition");

/** The options of an app or of its promise; `undefined` for any other value. */
export function appDefinitionOf(value: unknown): AppDefinition | undefined {
  return Object(value)[DEFINITION];
}

/** `createApp` passes its options through `change`, which the loader of a module sets. */
export const APP_OVERRIDE: { change?: ((options: AppDefinition) => AppDefinition) | undefined } =
  processWide("override", () => ({}));
