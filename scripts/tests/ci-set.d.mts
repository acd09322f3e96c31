/** The test files that CI runs whatever they cost. */
export const CORE: readonly string[];
/** The test files that CI omits whatever they cost. */
export const ONLY_FOR_RELEASE: readonly string[];
