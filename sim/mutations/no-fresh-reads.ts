/** Lets a read be older than what its process has seen. */
export const NO_FRESH_READS = {
  file: "src/store/fresh-reads.ts",
  find: "if (page.revision >= minRevision) {",
  replace: "if (page.revision >= 0) {",
};
