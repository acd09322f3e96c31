import { type AppTask, loadApp } from "./app-module.ts";
import type { GlobalOptions } from "./cli.ts";

/** Options of a command that can load the app's tasks. */
export interface WithTasks extends GlobalOptions {
  /** The app module. */
  readonly app?: string;
}

/** The tasks of the module given by `--app`; an empty list without it. */
export async function loadTasksIn({ app, store }: WithTasks): Promise<readonly AppTask[]> {
  return app === undefined ? [] : ((await loadApp(app, store)).options.tasks ?? []);
}
