/**
 * The types of the conformance suite, which checks that a store driver fulfils the `Store`
 * contract. The driver's author provides a `StoreHarness`, and passes a fresh one to each
 * `StoreCase`.
 */
import type { Revision, Store } from "../store.ts";

/**
 * A driver under test, with an empty store for each case.
 *
 * The store may start at any revision. It may also be one namespace of a shared server, so writes
 * that a case cannot see may advance the revision.
 */
export interface StoreHarness extends AsyncDisposable {
  readonly store: Store;
  /** Length of the namespace before each key; it counts against the limits. */
  readonly namespaceBytes: number;
  /** Lets time pass for the store: real time, or that of the injected clock. */
  elapse(ms: number): Promise<void>;
  /** Compacts the store's history below `revision`. */
  compact(revision: Revision): Promise<void>;
  /** Another client of the same data, closed together with the harness. */
  another(): Promise<Store>;
}

/** One requirement of the contract. The case fails by rejecting. */
export interface StoreCase {
  (harness: StoreHarness): Promise<void>;
  /**
   * The case counts revisions of the whole store or compacts its history, so nothing else may use
   * the store meanwhile. Other cases only need a namespace of their own.
   */
  readonly alone?: true;
}

/** Cases by name. They are data and import no test runner, so any program can run them. */
export type StoreCases = Readonly<Record<string, StoreCase>>;

/** Marks a case that needs the store for itself. */
export function alone(run: (harness: StoreHarness) => Promise<void>): StoreCase {
  return Object.assign(run, { alone: true } as const);
}
