/** The small functions that BullMQ exports beside its classes. */
import { systemClock } from "../base/time/clock.ts";

/** Resolves after so many milliseconds, or at the abort. */
export async function delay(ms: number, abortController?: AbortController): Promise<void> {
  await systemClock.sleep(ms, abortController?.signal).catch(() => {});
}

/** Returns the client, which is never opened. */
export function createIORedisClient<Client extends object>(client: Client): Client {
  return client;
}

/** Returns the client, which is never opened. */
export const createNodeRedisClient: typeof createIORedisClient = createIORedisClient;
