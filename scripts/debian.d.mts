/** A test needs a program, a commit or a right that is missing here. */
export class MissingProgram extends Error {
  /** `program` is the name that waives it in `ETASK_WAIVE`. The message says how to get it. */
  constructor(program: string, message: string);
}
/** Whether this system has Debian's packages. */
export function hasPackages(): boolean;
