/** An app for tests, in which time passes when the test says so. */

export {
  type StoreCase,
  type StoreCases,
  type StoreHarness,
  storeCases,
} from "../store/conformance/index.ts";
export {
  type ChangeListener,
  createMemoryStorage,
  type MemoryStorage,
  type MemoryStorageOptions,
  openMemoryStore,
} from "../store/memory/index.ts";
export { type HandlerOptions, runHandler } from "./run-handler.ts";
export { createSeededRandom } from "./seeded-random.ts";
export {
  type RestartOptions,
  TestApp,
  type TestAppOptions,
  type TestStep,
  testApp,
} from "./test-app.ts";
export { createVirtualClock, VirtualClock } from "./virtual-clock.ts";
