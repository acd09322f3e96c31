/**
 * Makes sure that a request is carried out exactly once. A request is an enqueue, signal or cancel
 * that a user has made inside a database transaction.
 *
 * A process runs the ordinary operation, and adds `Extras` to its commit: a guard that the request
 * is still stored, and writes that delete it. So the effect and the deletion are atomic, and of two
 * processes only one succeeds.
 *
 * An enqueue may join an existing task, as with `unique`. Its caller has already been given another
 * id, so the commit also stores that id as an alias of the task (`joined/{id}`).
 */

import { commitWith, type Extras } from "../../store/extras.ts";
import { del, keyPresent, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { cleanupWrite } from "../../task/indexes/cleanup.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { joinedKey, parseRequestKey } from "../../task/keys/request-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";

/**
 * The deletion of one request. Pass {@link extras} to the operation, and call {@link finish} after
 * it.
 *
 * If the operation's commit has no space for the extra writes, `finish` deletes the request
 * separately. Only a cancel or a `signalOrStart` can be that large, and repeating them changes
 * nothing.
 */
export class Consumption {
  /** Whether the request is gone. If another process was faster, the operation throws. */
  isDone = false;
  readonly #request: Entry;
  /** The id that an enqueue has returned to its caller, and since when it refers to that call. */
  readonly #call: { readonly id: string; readonly at: number } | undefined;

  /** `call` is given for an enqueue, whose id may have to become an alias. */
  constructor(request: Entry, call?: { readonly id: string; readonly at: number }) {
    this.#request = request;
    this.#call = call;
  }

  /** The extras for the commit in which the operation takes effect on the task with this id. */
  readonly extras = (task?: string): Extras => {
    const { key, modRevision } = this.#request;
    return {
      guards: [keyUnchanged(key, modRevision)],
      writes: this.#writesFor(task),
      // Gets the commit's outcome. `didFit` says whether the extra writes were included, and after
      // a refusal `found` has the request if it still exists.
      settle: ({ applied, found: [request], didFit }) => {
        this.isDone = applied ? didFit : request === undefined;
        if (this.isDone && !applied) throw new Error(`${key} was carried out already.`);
      },
    };
  };

  /** Deletes the request, unless the operation on the task `id` has done so. */
  async finish(store: Store, id: string): Promise<void> {
    if (!this.isDone && this.#call && this.#call.id !== id) {
      // The alias is deleted with its task, so it is written only if that task still exists. The
      // task of a throttle, for example, may be gone already.
      const guards = [keyPresent(taskKey(id, "spec"))];
      await commitWith(store, [{ guards, writes: [] }], this.extras(id));
    }
    if (!this.isDone) await commitWith(store, [{ guards: [], writes: [] }], this.extras());
  }

  /**
   * Deletes the request and its index key (`marker`). If the enqueue has joined another task, also
   * writes the alias, and a cleanup entry that deletes the alias once that task is removed.
   */
  #writesFor(task: string | undefined): Write[] {
    const { marker, position } = parseRequestKey(this.#request.key);
    const writes = [del(this.#request.key), del(marker)];
    if (!this.#call || task === undefined || task === this.#call.id) return writes;
    const key = joinedKey(this.#call.id);
    const cleanup = cleanupWrite(task, `joined.${position}`, { keys: [key] });
    return [...writes, put(key, encodeRecord({ id: task, requestedAt: this.#call.at })), cleanup];
  }
}
