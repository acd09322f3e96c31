import { decodeJson } from "../../../base/values/json.ts";
import type { Entry } from "../../../store/store.ts";
import { parsePermitKey, semaphoreOf, wantedPermit } from "../../../task/keys/limit-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";

/**
 * A worker's copy of the stored requests that ask idle tasks to give up their permits.
 *
 * When an ordinary task waits for a permit that an idle task holds, its worker stores a request
 * (`permit-requester.ts`). The idle task's worker stops that task. Meanwhile no idle task gets a
 * permit of the same limit and key, which a `semaphore` names. A permit is identified by its store
 * key.
 */
export class StoredRequests {
  /** By semaphore: the keys of the wanted permits, each with the worker that has requested it. */
  readonly #wanted = new Map<string, Map<string, unknown>>();

  /** Whether any permit is wanted, of one semaphore or of all. */
  any(semaphore?: string): boolean {
    return semaphore === undefined ? this.#wanted.size > 0 : this.#wanted.has(semaphore);
  }

  has(permit: string): boolean {
    return this.#wanted.get(semaphoreOfPermit(permit))?.has(permit) === true;
  }

  /** The permits that one worker has requested. */
  of(worker: string): string[] {
    const all = [...this.#wanted.values()].flatMap((wanted) => [...wanted]);
    return all.filter(([, by]) => by === worker).map(([permit]) => permit);
  }

  /** The first semaphore of these limits that has a wanted permit, if any. */
  among(limits: readonly LimitRecord[]): string | undefined {
    if (!this.any()) return undefined;
    return limits.map(semaphoreOf).find((semaphore) => this.any(semaphore));
  }

  /** Applies a change under `permit/`. If the key is that of a request, returns its semaphore. */
  apply(key: string, entry: Entry | undefined): string | undefined {
    const permit = wantedPermit(key);
    if (permit === undefined) return undefined;
    const semaphore = semaphoreOfPermit(permit);
    const wanted = this.#wanted.get(semaphore) ?? new Map();
    if (entry)
      this.#wanted.set(semaphore, wanted.set(permit, Object(readOr(entry, decodeJson)).worker));
    else if (wanted.delete(permit) && wanted.size === 0) this.#wanted.delete(semaphore);
    return semaphore;
  }

  /** Replaces all requests with those in a fresh listing of `permit/`. */
  reset(entries: readonly Entry[]): void {
    this.#wanted.clear();
    for (const entry of entries) this.apply(entry.key, entry);
  }
}

/** The semaphore to which a permit belongs, given the permit's store key. */
export function semaphoreOfPermit(permit: string): string {
  return parsePermitKey(permit)?.semaphore ?? "";
}
