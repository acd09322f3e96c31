/**
 * Tells a slow read from an unavailable store. A long read, such as a diagnosis, may take as long
 * as it needs, but the store is pinged every few seconds meanwhile. If a ping gets no answer, the
 * caller gets an error that names the cause, if one can be found.
 */

import { within } from "../base/async/within.ts";
import { isEtaskError } from "../base/errors.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Store } from "../store/store.ts";
import { StoreUnavailableError } from "../store/store-errors.ts";
import { redactStoreUrl } from "../store/store-url.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { blocksWrites, checkServers } from "./servers.ts";

/** How long to wait before each ping, and then for the ping's answer. */
const ANSWER_MS = 3_000;

/**
 * Resolves like `reading`, however long that takes, as long as the store answers.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) with its address, without credentials.
 */
export async function whileAvailable<T extends object>(
  store: Store,
  clock: Clock,
  reading: Promise<T>,
): Promise<T> {
  const bounds = { ms: ANSWER_MS, clock };
  const what = `The store${store.url ? ` at ${redactStoreUrl(store.url)}` : ""} is unavailable`;
  try {
    do {
      const result = await within(reading, bounds);
      if (result) return result;
    } while ((await within(Promise.race([reading, currentRevision(store)]), bounds)) !== undefined);
  } catch (error) {
    if (!isEtaskError(error) || error.code !== "STORE_UNAVAILABLE") throw error;
    throw new StoreUnavailableError(`${what}. ${error.message}`, "no", error);
  }
  const cause = (await checkServers(store, clock)).find(blocksWrites);
  const why = cause
    ? `, because ${cause.message}. ${cause.advice}`
    : `. It did not answer within ${ANSWER_MS} ms.`;
  throw new StoreUnavailableError(`${what}${why}`, "no");
}
