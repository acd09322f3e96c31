import { VERSION } from "../version.ts";

/**
 * An object that all copies of this version of etask share in a process. Development servers load
 * modules again after each change, and bundlers may put a copy into each entry point.
 */
export function processWide<T extends object>(name: string, make: () => T): T {
  const all = globalThis as unknown as Record<symbol, T | undefined>;
  const key = Symbol.for(`etask.${name}@${VERSION}`);
  all[key] ??= make();
  return all[key];
}
