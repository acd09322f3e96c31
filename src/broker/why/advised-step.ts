/**
 * Advice in words. People follow a sentence as they follow a command, so every one is in a table:
 * `TASK_STEPS` of `task-steps.ts`, or `OPERATING_STEPS` of `operating-steps.ts`. Each entry has a
 * case in `test/features/advice/` that carries it out, or the tests do not compile.
 */

/** A brand. Only the two tables may call {@link advisedStep}. */
const CHECKED: unique symbol = Symbol("checked");

/** What to do next about a problem. No part has a command, or ends with a period. */
export interface AdvisedStep {
  readonly [CHECKED]: true;
  /** One sentence, which also makes sense without the command. */
  readonly hint: string;
  /** Joins `hint` to a command in running text, as `", or run:"` does. */
  readonly connector: string;
  /** One sentence that must be read first. Every display of the step or its command shows it. */
  readonly caution?: string;
}

/** Creates an entry of a table. */
export function advisedStep(
  hint: string,
  { connector = ":", caution }: { readonly connector?: string; readonly caution?: string } = {},
): AdvisedStep {
  return { [CHECKED]: true, hint, connector, ...(caution && { caution }) };
}
