import { compiledProgram } from "../../support/compiled-program.ts";
import type * as tasks from "./tasks.ts";

export type { Location } from "./tasks.ts";

/** The tasks of `tasks.ts`, in a module that runners load quickly. */
const compiled: typeof tasks = await import(
  compiledProgram(new URL("./tasks.ts", import.meta.url))
);
export const actors: typeof tasks.actors = compiled.actors;
export const derived: typeof tasks.derived = compiled.derived;
export const inline: typeof tasks.inline = compiled.inline;
export const inProcess: typeof tasks.inProcess = compiled.inProcess;
export const inThread: typeof tasks.inThread = compiled.inThread;
export const joined: typeof tasks.joined = compiled.joined;
export const picky: typeof tasks.picky = compiled.picky;
export const shout: typeof tasks.shout = compiled.shout;
