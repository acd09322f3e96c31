/** The test files that guard each guarantee, by its page and a quotation from it. */
export const GUARANTEES: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>>;
