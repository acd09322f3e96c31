import type { Rehearsal } from "../worker/steps/rehearsal.ts";
import { HandlerIo } from "./handler-io.ts";

/**
 * A replay passes through all earlier steps. So that a test's cost grows linearly, a handler with
 * more steps than this is replayed only whenever their number has doubled.
 */
const EVERY_STEP_MAX = 100;
/** For that, it has to stay awake while its tasks run. */
const AWAKE_MS = 1_000;

/** How the worker of a test treats handlers; `replays`: after every step. */
export function rehearsal(replays: boolean): Rehearsal {
  return {
    replays: (steps, before) => replays && (steps <= EVERY_STEP_MAX || steps >= 2 * before),
    awakeMs: (steps) => (steps > EVERY_STEP_MAX ? AWAKE_MS : 0),
    observe: () => new HandlerIo(),
  };
}
