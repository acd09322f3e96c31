/** The test files that CI runs whatever they cost. */
export const CORE: readonly string[];
/** The test files that CI omits whatever they cost. */
export const ONLY_FOR_RELEASE: readonly string[];
/** Whether CI runs the long tests of a file. */
export function runsInCi(path: string): boolean;
