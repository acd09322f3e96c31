/**
 * An isolated task runs in another thread or process, which has to import the module that exports
 * the task. This file guesses that module from the task's *origin*: the stack trace that was
 * captured when the task was defined.
 */

import { fileURLToPath, pathToFileURL } from "node:url";
import { packageFolder } from "../../base/package-folder.ts";
import type { ResolvedIsolate } from "../../task/define/isolate.ts";

const MODULES_MAX = 4;
/**
 * Captures the path or URL of a stack frame, such as `at run (/app/tasks.js:3:7)`. A path may
 * contain spaces, and parentheses as in Next's route groups; a URL may have a query. On Windows, a
 * path starts with a drive or a server.
 */
const FRAME_PATH =
  /^at (?:.*? \(|async )?((?:file:\/|\/|[A-Za-z]:[\\/]|\\\\).*?)(?:\?[^/]*)?:\d+:\d+\)?$/;
/** Matches a frame of evaluated code, which has no module. */
const EVALUATED = /<anonymous>:\d+:\d+\)?$/;

/**
 * The modules that may export a task, the likeliest first: the one that its definition names, then
 * those on the stack when it was defined, from the innermost. So a class comes before the module
 * that created an instance of it, and a library's factory before the module that called it.
 */
export function modulesOf(
  { module }: Pick<ResolvedIsolate, "module">,
  origin: string,
): readonly string[] {
  const modules = new Set(module === undefined ? [] : [module]);
  const etaskFolder = packageFolder().href;
  for (const line of origin.split("\n").slice(1)) {
    const frame = line.trim();
    if (!frame.startsWith("at ")) continue;
    // The evaluation of a module starts in Node itself. The frames below belong to its importers.
    if (frame.includes("(node:internal") || frame.startsWith("at node:internal")) break;
    const location = EVALUATED.test(frame) ? undefined : FRAME_PATH.exec(frame)?.[1];
    if (location === undefined) continue;
    const url = location.startsWith("file:") ? location : pathToFileURL(location).href;
    if (!url.startsWith(etaskFolder)) modules.add(url);
  }
  return [...modules].slice(0, MODULES_MAX);
}

/** The path or URL of a module, for messages. */
export function shownModule(url: string): string {
  return url.startsWith("file:") ? fileURLToPath(url) : url;
}
