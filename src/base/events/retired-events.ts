import type { Events } from "./event-payloads.ts";

/**
 * Every event by the name of its `node:diagnostics_channel`. Those listed here are no longer
 * published; their types remain so that subscribers still compile.
 */
export interface AllEvents extends Events {
  /** @deprecated etask no longer moves stored times. Run `etask doctor`. */
  "etask:task:realigned": { id: string; aheadMs: number };
  /** @deprecated etask no longer moves stored times. Run `etask doctor`. */
  "etask:schedule:realigned": {
    schedule: string;
    from: number | undefined;
    to: number | undefined;
  };
  /** @deprecated etask no longer moves stored times. Run `etask doctor`. */
  "etask:limit:realigned": { limit: string };
  /** @deprecated etask no longer moves stored times. */
  "etask:throttle:realigned": { claim: string; from: number; to: number };
}
