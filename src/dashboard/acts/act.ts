import type { App } from "../../app/app.ts";
import type { Clock } from "../../base/clock.ts";
import type { Acted, Right } from "../../client/contract.ts";
import type { Redaction } from "../redaction.ts";

/** The context of an action. */
export interface ActWorld extends Redaction {
  readonly app: App;
  readonly clock: Clock;
  /** Recorded as the user who did it, where etask records that. */
  readonly by: string | undefined;
}

/** An action that the dashboard offers. */
export interface ActionHandler<Given> {
  readonly right: Right;
  readonly act: (world: ActWorld, given: Given) => Promise<Acted>;
}

const IDS_SHOWN = 20;

/** The answer after these tasks were changed; it names the first ones. */
export function acted(ids: readonly string[], rest: Partial<Acted> = {}): Acted {
  return {
    ...{ done: ids.length, refused: [], cursor: undefined },
    ids: ids.slice(0, IDS_SHOWN),
    ...rest,
  };
}

/** Whether an optional member has a value: forms send an empty text for none, but 0 is one. */
export function isGiven<T>(value: T | null | undefined): value is T {
  return value !== undefined && value !== null && value !== "";
}

/**
 * The condition that a task is unchanged since the user saw it, if the request says when that was.
 */
export function ifSeen({ revision }: { readonly revision?: number | undefined }): {
  readonly ifRevision?: number;
} {
  return revision === undefined ? {} : { ifRevision: revision };
}
