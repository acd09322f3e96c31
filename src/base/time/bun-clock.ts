/** What is used here of Bun's module for calls of C functions. */
interface Ffi {
  dlopen(
    library: string,
    functions: { readonly clock_gettime: { readonly args: string[]; readonly returns: string } },
  ): { readonly symbols: { clock_gettime(clock: number, time: BigInt64Array): number } };
}

/** By platform: the library, and the number of the clock that Node reads. */
const CLOCKS: Readonly<Record<string, readonly [library: string, clock: number]>> = {
  linux: ["libc.so.6", 1],
  darwin: ["libSystem.B.dylib", 4],
};

/**
 * The system's monotonic clock, if this is Bun. Its `process.hrtime` starts with the process, while
 * all processes of an embedded store compare their times. `undefined` elsewhere.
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
