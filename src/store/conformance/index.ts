import { commitCases, partCases } from "./commit-cases.ts";
import { guardCases } from "./guard-cases.ts";
import type { StoreCases } from "./harness.ts";
import { leaseCases } from "./lease-cases.ts";
import { lifecycleCases } from "./lifecycle-cases.ts";
import { limitCases } from "./limit-cases.ts";
import { pastCases, rangeCases } from "./range-cases.ts";
import { watchCases } from "./watch-cases.ts";
import { watchEndCases } from "./watch-end-cases.ts";

// For running the cases in a namespace of their own, on a store that is in use.
export { deleteRange } from "../delete-range.ts";
export { createNamespacedStore } from "../namespaced-store.ts";
export type { StoreCase, StoreCases, StoreHarness } from "./harness.ts";

/**
 * The store contract as test cases for drivers. Each case needs a fresh, empty store.
 *
 * A case fails by rejecting. It may also wait for ever if a driver never delivers, so run it with a
 * time limit.
 */
export const storeCases: StoreCases = {
  ...guardCases,
  ...commitCases,
  ...partCases,
  ...rangeCases,
  ...pastCases,
  ...watchCases,
  ...watchEndCases,
  ...leaseCases,
  ...limitCases,
  ...lifecycleCases,
};
