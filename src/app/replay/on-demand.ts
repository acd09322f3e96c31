import { AsyncLocalStorage } from "node:async_hooks";
import { OnDemand } from "../../base/async/on-demand.ts";
import { processWide } from "../../base/process/process-wide.ts";
import type { StandIns } from "./stand-ins.ts";

/** `app.tasks.replay`, which needs the workflow engine. */
export const REPLAY: OnDemand<typeof import("./replay.ts")> = new OnDemand(
  () => import("./replay.ts"),
);

/** Set while a replayed handler runs; see `stand-ins.ts`. */
export const STAND_INS: AsyncLocalStorage<StandIns> = processWide(
  "stand-ins",
  () => new AsyncLocalStorage<StandIns>(),
);
