import { homedir } from "node:os";
import { join } from "node:path";

/** Expands a leading `~`, which shells leave alone after a prefix such as `embedded:` or `@`. */
export function expandHome(path: string): string {
  return /^~(?:[/\\]|$)/.test(path) ? join(homedir(), path.slice(2)) : path;
}
