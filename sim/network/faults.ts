/** Faults of single requests, as probabilities; each seed turns on some of them. */
export interface FaultRates {
  /** A request or an answer takes up to two seconds, so that others overtake it. */
  readonly slow: number;
  /** The connection is refused; surely not applied. */
  readonly refuse: number;
  /** The request is lost. */
  readonly dropRequest: number;
  /** The request is applied, but the answer is lost. */
  readonly dropReply: number;
  /** The request arrives after its sender gave up, and maybe after a second copy of it. */
  readonly late: number;
  /**
   * The store is out of space: the request may or may not be applied, and the answer is the same.
   */
  readonly full: number;
  /** A read shows an earlier state of the store. */
  readonly stale: number;
  /** A watch delivers late and in small pieces. */
  readonly watchLag: number;
  /** A watch falls silent without ending. */
  readonly watchSilent: number;
  /** The store ends a lease long after it has expired. */
  readonly leaseLate: number;
}

/** A fault of a single request, watch or lease. */
export type Fault = keyof FaultRates;

/**
 * A fault that waits for a certain request or watch and hits it, where a rate leaves that to
 * chance.
 */
export interface Aim {
  readonly kind: Exclude<Fault, "leaseLate">;
  /** The sender of the request. Default: anybody. */
  readonly actor?: string;
  /**
   * A part of the request as shown in the trace: `"+task/t1#state"` where that key is written,
   * `"-due/"` where one below it is deleted, `"read task/t1#"`, `"watch ready/"`. With `"answer: "`
   * in front, the answer is hit instead.
   */
  readonly on: string;
  /** The length of a delay. Default: random. */
  readonly ms?: number;
  /** The sender learns of a lost answer after this time, instead of waiting for it in vain. */
  readonly resetMs?: number;
  /** How many of the last changes of its range a stale read lacks. Default 1. */
  readonly changes?: number;
}

/** Nothing goes wrong. */
export const NO_FAULTS: FaultRates = {
  slow: 0,
  refuse: 0,
  dropRequest: 0,
  dropReply: 0,
  late: 0,
  full: 0,
  stale: 0,
  watchLag: 0,
  watchSilent: 0,
  leaseLate: 0,
};

/** The name of each fault of single requests. */
export const FAULTS = Object.keys(NO_FAULTS) as readonly Fault[];

/** The faults that a store with lossless watches does not have. */
export const ETCD_FAULTS: readonly string[] = ["watchSilent", "stale"] satisfies Fault[];
