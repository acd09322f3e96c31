/**
 * A worker finds tasks that the store says it runs and that it does not know. That is meant for a
 * late copy of a take, but also repairs bugs of this kind, so they only show without it.
 */
export const NO_AUDIT = {
  file: "src/worker/peers/unattended.ts",
  find: "if (takenBatches.hasTaken) await this.#audit(signal);",
  replace: "if (takenBatches.hasTaken && signal.aborted) await this.#audit(signal);",
};
