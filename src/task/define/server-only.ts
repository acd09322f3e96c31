/**
 * Lets a worker load the tasks of a Next.js project that import the package `server-only`. Next's
 * bundler handles that import itself. Outside Next the package is missing, or throws because it
 * cannot tell that it runs on a server. A worker is a server, so this file redirects the import to
 * a harmless built-in module.
 */
import Module from "node:module";
import { unlessThrows } from "../../base/unless-throws.ts";

const NAME = "server-only";
/** A built-in module, because `import` and `require` can both load it without side effects. */
const STAND_IN = "path";
const RESOLVED = { url: `node:${STAND_IN}`, shortCircuit: true };

/** How `require` finds files; compilers replace it, too. */
interface Loader {
  _resolveFilename(name: string, ...more: unknown[]): string;
}

let allowed = false;

/** Whether the module at a `file:` URL belongs to a project that has Next installed. */
export function isInNextProject(url: string): boolean {
  return unlessThrows(() => Module.createRequire(url).resolve("next/package.json")) !== undefined;
}

/** Redirects `server-only` for the whole process. Call it after tsx is registered. Idempotent. */
export function allowServerOnly(): void {
  if (allowed) return;
  allowed = true;
  if (Module.registerHooks) {
    Module.registerHooks({
      resolve: (name, context, next) => (name === NAME ? RESOLVED : next(name, context)),
    });
    return;
  }
  // Bun has no `registerHooks`.
  const loader = Module as unknown as Loader;
  const resolve = loader._resolveFilename;
  loader._resolveFilename = (name, ...more) =>
    resolve.call(loader, name === NAME ? STAND_IN : name, ...more);
}
