import { AsyncLocalStorage } from "node:async_hooks";

/** Called for each confirmed task of an enqueue. `created` is false if it joined another task. */
export type EnqueueObserver = (name: string, created: boolean) => void;

/** Shows `RepeatedEnqueues` which code enqueues. Events cannot: they have no async context. */
export const ENQUEUE_OBSERVER: AsyncLocalStorage<EnqueueObserver> = new AsyncLocalStorage();
