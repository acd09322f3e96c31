/** What is used here of Bun's module for calls of C functions. */
interface Ffi {
  dlopen(
    library: string,
    functions: { readonly clock_gettime: { readonly args: string[]; readonly returns: string } },
  ): { readonly symbols: { clock_gettime(clock: number, time: BigInt64Array): number } };
}

/** By platform: the C library, and the id of the clock that Node's `process.hrtime` reads. */
const CLOCKS: Readonly<Record<string, readonly [library: string, clock: number]>> = {
  linux: ["libc.so.6", 1],
  darwin: ["libSystem.B.dylib", 4],
};

/**
 * On Bun, returns a function that reads the system's monotonic clock in milliseconds, by calling
 * `clock_gettime` in the C library. Returns `undefined` on other runtimes, or if that fails.
 *
 * All processes that share an embedded store compare their monotonic times. Node's `process.hrtime`
 * is system-wide and allows that, but Bun's starts at zero in each process.
 */
export function openBunClock(): (() => number) | undefined {
  const [library, clock] = CLOCKS[process.platform] ?? [];
  if (process.versions.bun === undefined || library === undefined || clock === undefined) {
    return undefined;
  }
  const { dlopen } = process.getBuiltinModule("bun:ffi") as Ffi;
  const functions = { clock_gettime: { args: ["int", "ptr"], returns: "int" } };
  try {
    const { symbols } = dlopen(library, functions);
    const time = new BigInt64Array(2);
    return () => {
      symbols.clock_gettime(clock, time);
      return Number(time[0]) * 1e3 + Number(time[1]) / 1e6;
    };
  } catch {
    // Alpine Linux has another library. One process can do with its own clock.
    return undefined;
  }
}
