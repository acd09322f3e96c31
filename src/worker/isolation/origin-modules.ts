import { fileURLToPath, pathToFileURL } from "node:url";
import { packageFolder } from "../../base/package-folder.ts";
import type { ResolvedIsolate } from "../../task/define/isolate.ts";

const MODULES_MAX = 4;
/**
 * A path may contain spaces, and parentheses as in Next's route groups; a URL may have a query. On
 * Windows, a path starts with a drive or a server.
 */
const FRAME =
  /^at (?:.*? \(|async )?((?:file:\/|\/|[A-Za-z]:[\\/]|\\\\).*?)(?:\?[^/]*)?:\d+:\d+\)?$/;
/** Evaluated code has no module. */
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
  const own = packageFolder().href;
  for (const line of origin.split("\n").slice(1)) {
    const at = line.trim();
    if (!at.startsWith("at ")) continue;
    // The evaluation of a module starts in Node itself. The frames below belong to its importers.
    if (at.includes("(node:internal") || at.startsWith("at node:internal")) break;
    const location = EVALUATED.test(at) ? undefined : FRAME.exec(at)?.[1];
    if (location === undefined) continue;
    const url = location.startsWith("file:") ? location : pathToFileURL(location).href;
    if (!url.startsWith(own)) modules.add(url);
  }
  return [...modules].slice(0, MODULES_MAX);
}

/** The path or URL of a module, for messages. */
export function shownModule(url: string): string {
  return url.startsWith("file:") ? fileURLToPath(url) : url;
}
