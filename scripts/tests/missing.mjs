// Decides what a missing program or commit means for a run.

/** Whether the caller has chosen to do without a program, as in `ETASK_WAIVE=chromium,pgpool`. */
export function isWaived(program) {
  return (process.env.ETASK_WAIVE ?? "").split(/[\s,]+/).includes(program);
}

/**
 * Turns the `MissingProgram`s of a run into its result, with one entry for each program. In a
 * strict run, each one fails unless it is waived.
 */
export function judgeMissing(missing, { isStrict }) {
  const failures = [];
  const untried = [];
  const messages = new Map(missing.map(({ program, message }) => [program, message]));
  for (const [program, message] of messages) {
    if (isWaived(program)) untried.push(`${message} (waived)`);
    else if (!isStrict) untried.push(message);
    else failures.push(`${message}\nTo omit its tests, add ${program} to ETASK_WAIVE.`);
  }
  return { failures, untried };
}
