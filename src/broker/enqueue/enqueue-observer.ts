import { AsyncLocalStorage } from "node:async_hooks";

/** Called for each confirmed task of an enqueue. `created` is false if it joined another task. */
export type EnqueueObserver = (name: string, created: boolean) => void;

/** Lets `testApp` see which code enqueues a task. Events cannot: they have no async context. */
export const ENQUEUE_OBSERVER: AsyncLocalStorage<EnqueueObserver> = new AsyncLocalStorage();
