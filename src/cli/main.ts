#!/usr/bin/env node
/**
 * The entry point of the `etask` executable: turns on Node's compile cache, and then loads the
 * command. It imports nothing else of etask, because that would be compiled before the cache is on.
 */
import { lstatSync, mkdirSync } from "node:fs";
import module from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

try {
  enableCache();
} catch {
  // The temporary folder is missing, read-only or not permitted. The command only starts slower.
}
await import("./process.ts");

/** Only for this thread: child processes and threads do not inherit the cache. */
function enableCache(): void {
  const { NODE_COMPILE_CACHE, NODE_DISABLE_COMPILE_CACHE, NODE_V8_COVERAGE } = process.env;
  // Node has obeyed the first two. Coverage is less precise for cached code.
  if (NODE_COMPILE_CACHE || NODE_DISABLE_COMPILE_CACHE || NODE_V8_COVERAGE) return;
  // Whoever can write to the cache can run code here, and any user may create Node's default
  // folder. On Windows, which has no such ids, each user has a temporary folder.
  const user = process.geteuid?.();
  const folder = join(tmpdir(), `etask-compile-cache-${user ?? "user"}`);
  if (!lstatSync(folder, { throwIfNoEntry: false })) mkdirSync(folder, { mode: 0o700 });
  const { uid, mode } = lstatSync(folder);
  if (user === undefined || (uid === user && (mode & 0o077) === 0))
    module.enableCompileCache(folder);
}
