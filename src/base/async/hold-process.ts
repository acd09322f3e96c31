import { outside } from "../events/outside.ts";
import { type CancelTimer, keepAlive } from "../time/clock.ts";

/** How many callers keep the process alive. They share one timer, as there may be thousands. */
let holders = 0;
/** Cancels the timer that keeps the process alive; set while there are holders. */
let holding: CancelTimer | undefined;

/** Keeps the process alive until {@link releaseProcess} has been called as many times. */
export function holdProcess(): void {
  holders += 1;
  holding ??= outside(keepAlive);
}

/** Takes back one call of {@link holdProcess}. */
export function releaseProcess(): void {
  holders -= 1;
  if (holders > 0) return;
  holding?.();
  holding = undefined;
}
