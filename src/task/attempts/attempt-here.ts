/** Which attempt's handler is calling. `worker/run/strays.ts` sets this context. */
import { AsyncLocalStorage } from "node:async_hooks";
import { hookAtOrAbove } from "../keys/hook-names.ts";
import type { Attempt } from "./attempt.ts";

/** The async context of handlers. Before Node 24, only some of them get one. */
export const handlers: AsyncLocalStorage<Attempt | undefined> = new AsyncLocalStorage();

/** The attempt to which the running code belongs, if that is known. */
export function attemptHere(): Attempt | undefined {
  return handlers.getStore();
}

/** The id of the hook to which the running code belongs, also through a child task of the hook. */
export function hookHere(): string | undefined {
  const attempt = attemptHere();
  return attempt && hookAtOrAbove(attempt.id);
}
