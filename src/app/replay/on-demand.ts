import { AsyncLocalStorage } from "node:async_hooks";
import { OnDemand } from "../../base/async/on-demand.ts";
import { processWide } from "../../base/process/process-wide.ts";
import type { StandIns } from "./stand-ins.ts";

/** The module behind `app.tasks.replay`. Loaded on first use, as it needs the workflow engine. */
export const REPLAY: OnDemand<typeof import("./replay.ts")> = new OnDemand(
  () => import("./replay.ts"),
);

/**
 * Set in the async context of a handler that `app.tasks.replay` runs. An app that finds it set
 * forwards its calls to a stand-in, which discards all writes; see `stand-ins.ts`.
 */
export const STAND_INS: AsyncLocalStorage<StandIns> = processWide(
  "stand-ins",
  () => new AsyncLocalStorage<StandIns>(),
);
