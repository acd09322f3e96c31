/**
 * Prevents a started program from inheriting files that this process has open without the
 * close-on-exec flag. One such file is the embedded store's data file, which LMDB opens that way.
 *
 * Node cannot set that flag, `spawn` cannot close a descriptor, and dash cannot close one above 9.
 * So the program gets `/dev/null` in place of each. On macOS, `spawn` itself closes all descriptors
 * that it is not given.
 */
import { closeSync, openSync, readdirSync, readFileSync } from "node:fs";
import { HAS_PROCESS_TABLE } from "./process-table.ts";

/** The `stdio` option of `spawn`. */
export type Stdio = readonly ("pipe" | "ignore" | number)[];

/** Linux's value on all architectures that Node supports. */
const O_CLOEXEC = 0o2_000_000;

/**
 * Calls `start`, which spawns the program, with `stdio` extended so that `/dev/null` replaces each
 * descriptor that the program would inherit.
 *
 * @param sibling a child that has just started. It has inherited the same files and few others,
 *   whereas this process may have thousands.
 */
export function withoutInheritedFiles<Child>(
  sibling: number,
  stdio: Stdio,
  start: (stdio: Stdio) => Child,
): Child {
  const open = HAS_PROCESS_TABLE ? descriptorsOf(sibling) : [];
  const files = open.filter((fd) => fd >= stdio.length && isInheritable(fd));
  if (files.length === 0) return start(stdio);
  const empty = openSync("/dev/null", "r");
  try {
    const entryAt = (fd: number) => stdio[fd] ?? (files.includes(fd) ? empty : "ignore");
    return start(Array.from({ length: Math.max(...files) + 1 }, (_, fd) => entryAt(fd)));
  } finally {
    closeSync(empty);
  }
}

function descriptorsOf(child: number): number[] {
  try {
    return readdirSync(`/proc/${child}/fd`).map(Number);
  } catch {
    // The child's entry is unreadable if this process has changed its user, so check all our own.
    return readdirSync("/proc/self/fd").map(Number);
  }
}

function isInheritable(fd: number): boolean {
  try {
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "latin1"))?.[1];
    return flags !== undefined && (Number.parseInt(flags, 8) & O_CLOEXEC) === 0;
  } catch {
    // It has been closed.
    return false;
  }
}
