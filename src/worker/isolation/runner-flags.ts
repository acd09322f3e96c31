/**
 * A worker starts threads and processes, its *runners*, for isolated tasks. This file selects which
 * of the worker's own Node flags (`process.execArgv`) they get. As with Node's `fork` and `Worker`,
 * that is normally all of them. `NODE_OPTIONS` is inherited with the environment.
 */

/**
 * The flags that a runner process does not get:
 *
 * - those that run something other than a module, or watch it;
 * - those of the inspector, whose port only one process can use;
 * - `--env-file`, which has been read into the environment already;
 * - memory limits, because a runner has its own.
 */
const NOT_FOR_PROCESSES = new RegExp(
  `^(${[
    "-[ceip]|-pe|--(check|eval|interactive|print|input-type|run|snapshot-blob)",
    "--(inspect|test|watch|experimental-test)(-.*)?|--debug-port",
    "--env-file(-if-exists)?|--max[-_](old[-_]space|heap)[-_]size(-.*)?",
  ].join("|")})(=|$)`,
);
/** The flags that affect how modules are loaded. */
const FOR_LOADING = /^(--import|--require|-r|--loader|--experimental-loader|--conditions|-C)(=|$)/;

/** The flags for a process that runs isolated tasks. */
export function flagsForProcess(given: readonly string[]): readonly string[] {
  return flagsWhere(given, (flag) => !NOT_FOR_PROCESSES.test(flag));
}

/**
 * The flags for a thread that runs isolated tasks. Normally the thread inherits them all.
 *
 * The exception is a program that was given on the command line with `--input-type`. With that
 * flag, Node refuses to load the thread's module, so the flags have to be listed without it. Node
 * rejects many flags in such a list, so it has only those for loading modules.
 */
export function flagsForThread(given: readonly string[]): readonly string[] | "inherited" {
  if (!given.some((flag) => /^--input-type(=|$)/.test(flag))) return "inherited";
  return flagsWhere(given, (flag) => FOR_LOADING.test(flag));
}

/** Filters flags. An element without a leading `-` is a value, and goes with the flag before it. */
function flagsWhere(given: readonly string[], wanted: (flag: string) => boolean): string[] {
  let isKept = false;
  return given.filter((each) => {
    if (each.startsWith("-")) isKept = wanted(each);
    return isKept;
  });
}
