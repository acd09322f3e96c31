/** Lets the embedded store test whether its directory has free disk space, by a trial write. */
import { closeSync, openSync, unlinkSync, writeSync } from "node:fs";
import { join } from "node:path";
import { threadId } from "node:worker_threads";

/** Prefix of temporary files; one may be left over by a process that died. */
export const SPACE_FILE = "etask.room-";

/** What a new store needs immediately: the lock file and a few pages. */
const SPACE_BYTES = 131_072;

/**
 * Tests for free space by writing a few bytes at `position` of a temporary file, as if a file of
 * that size were growing. The disk may be full, or a quota or the limit of file sizes reached.
 *
 * @throws the system's error when there is no space.
 */
export function requireSpace(directory: string, position: number): void {
  const path = join(directory, `${SPACE_FILE}${process.pid}-${threadId}`);
  const file = openSync(path, "wx", 0o600);
  try {
    unlinkSync(path);
    for (let written = 0; written < SPACE_BYTES;) {
      const rest = Buffer.alloc(SPACE_BYTES - written);
      written += writeSync(file, rest, 0, rest.byteLength, position + written);
    }
  } finally {
    closeSync(file);
  }
}
