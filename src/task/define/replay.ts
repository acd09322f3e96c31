/**
 * The `replay` option. A workflow continues by *replay*: its handler runs again from the top, and
 * finished steps return the results recorded in its history. After a deploy, the new code may
 * request other steps than the history has; the replay then *diverges*. The option decides whether
 * the workflow is paused or goes on.
 */
import { EtaskError } from "../../base/errors.ts";
import { requireOneOf } from "../../base/values/options.ts";

const MODES = ["strict", "lenient"] as const;

/** `"strict"` pauses a workflow whose replay diverges; `"lenient"` lets it go on. */
export type ReplayMode = (typeof MODES)[number];

/** The option of a task's definition, and of an app. */
export interface TaskReplayOptions {
  /**
   * With `"strict"`, a workflow is paused if a deploy would make it repeat or skip recorded work.
   * A task's value replaces that of its app. Default `"lenient"`: the workflow goes on.
   */
  readonly replay?: ReplayMode;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `given` is a mode or `undefined`. */
export function requireReplayMode(given: unknown): ReplayMode | undefined {
  return given === undefined ? undefined : requireOneOf("replay", given, MODES);
}

/**
 * Reads the option from a task, and ignores any value that is not a mode. `BaseTask` does not
 * declare the field, because a user's subclass may have a member of that name for another purpose.
 */
export function replayOptionOf(task: object | undefined): TaskReplayOptions {
  const { replay } = Object(task);
  return MODES.includes(replay) ? { replay } : {};
}

/** A replay has left the history of its workflow, which is paused until the code fits again. */
export class ReplayDivergedError extends EtaskError {
  readonly code = "REPLAY_DIVERGED";
  /** The step that the code asked for; `undefined` if the handler or a branch returned. */
  readonly requested: string | undefined;
  /** The step that the history has instead. */
  readonly recorded: string;

  constructor(message: string, requested: string | undefined, recorded: string) {
    super(message);
    this.requested = requested;
    this.recorded = recorded;
  }
}
