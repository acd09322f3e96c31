import type { Runtime } from "../../base/async/loop.ts";
import type { Store } from "../../store/store.ts";
import type { Coder } from "../../task/codec/coder.ts";

/** What a running attempt needs of its worker. */
export interface AttemptRunDeps {
  /** Encodes what is written. Reads return what is stored. */
  readonly store: Store;
  /** The worker's store, if `store` ends with an epoch. */
  readonly lastingStore?: Store;
  readonly coder: Coder;
  readonly runtime: Runtime;
  readonly giveUp: AbortSignal;
  /** The lease time of the worker. */
  readonly leaseTtlMs?: number;
  readonly streamBytesMax?: number | undefined;
}
