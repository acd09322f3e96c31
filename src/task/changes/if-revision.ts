import { EtaskError } from "../../base/errors.ts";
import { requireInteger } from "../../base/values/options.ts";
import type { Revision } from "../../store/store.ts";

/** The option that makes a change depend on what its caller has seen. */
export interface IfRevision {
  /**
   * The revision that the caller has seen: nothing is done if there was a change after it. Progress
   * does not count as a change of a task, nor a run as one of its schedule.
   */
  readonly ifRevision?: Revision | undefined;
}

/**
 * The task, schedule, queue or limit has changed since the revision in `ifRevision`; the message
 * says how.
 */
export class ChangedSinceError extends EtaskError {
  readonly code = "CHANGED_SINCE";
  /** The revision of its last change. */
  readonly revision: Revision;

  constructor(message: string, revision: Revision) {
    super(message);
    this.revision = revision;
  }
}

/**
 * Checks `ifRevision`: `what` changed last at `revision`, and `now` describes it in the error.
 *
 * @throws ChangedSinceError (`CHANGED_SINCE`) when that was later.
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `ifRevision` is no revision.
 */
export function requireUnchanged(
  { ifRevision }: IfRevision,
  what: string,
  revision: Revision,
  now: string,
): void {
  if (ifRevision === undefined) return;
  if (revision <= requireInteger("ifRevision", ifRevision, 0, Number.MAX_SAFE_INTEGER)) return;
  throw new ChangedSinceError(
    `${what} has changed since revision ${ifRevision}: ${now} since revision ${revision}. ` +
      "Nothing was changed.",
    revision,
  );
}
