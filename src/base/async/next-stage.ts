/**
 * Await this between two stages of work that many callers do at once. It waits for one microtask,
 * so all of them finish one stage before the first begins the next. Each keeps its position in the
 * order and its async context. The same code then runs many times in a row, which takes less CPU
 * time than alternating between the stages (`npm run bench -- tenants --only cost`).
 */
export const NEXT_STAGE: Promise<void> = Promise.resolve();
