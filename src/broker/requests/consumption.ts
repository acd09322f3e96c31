import { commitWith, type Extras } from "../../store/extras.ts";
import { del, keyPresent, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { cleanupWrite } from "../../task/indexes/cleanup.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { joinedKey, parseRequestKey } from "../../task/keys/request-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** The id that an enqueue has returned to its caller, and `requestedAt` as in a spec. */
interface JoinableCall {
  readonly id: string;
  readonly at: number;
}

/**
 * Makes an ordinary enqueue, signal or cancel carry out a stored request exactly once, by adding
 * guards and writes (`Extras`) to its commit.
 *
 * The part of the operation's effect is guarded by the request and deletes it. If that part is
 * full, {@link finish} deletes the request. Only a cancel or a `signalOrStart` can be that large,
 * and repeating them changes nothing.
 */
export class Consumption {
  /** Whether the request is gone. If another process was faster, the operation throws. */
  isDone = false;
  readonly #request: Entry;
  readonly #call: JoinableCall | undefined;

  /** If the enqueue joins another task, the id of `call` becomes an alias of that task. */
  constructor(request: Entry, call?: JoinableCall) {
    this.#request = request;
    this.#call = call;
  }

  /** For the part that takes effect on `task`. */
  readonly extras = (task?: string): Extras => {
    const { key, modRevision } = this.#request;
    return {
      guards: [keyUnchanged(key, modRevision)],
      writes: this.#writesFor(task),
      settle: ({ applied, found: [request], didFit }) => {
        this.isDone = applied ? didFit : request === undefined;
        if (this.isDone && !applied) throw new Error(`${key} was carried out already.`);
      },
    };
  };

  /** Consumes the request if the operation on the task `id` has not done so. */
  async finish(store: Store, id: string): Promise<void> {
    if (!this.isDone && this.#call && this.#call.id !== id) {
      // Nothing would clean up after a task that is gone already, as that of a throttle may be.
      const guards = [keyPresent(taskKey(id, "spec"))];
      await commitWith(store, [{ guards, writes: [] }], this.extras(id));
    }
    if (!this.isDone) await commitWith(store, [{ guards: [], writes: [] }], this.extras());
  }

  #writesFor(task: string | undefined): Write[] {
    const { marker, position } = parseRequestKey(this.#request.key);
    const writes = [del(this.#request.key), del(marker)];
    if (!this.#call || task === undefined || task === this.#call.id) return writes;
    const key = joinedKey(this.#call.id);
    const cleanup = cleanupWrite(task, `joined.${position}`, { keys: [key] });
    return [...writes, put(key, encodeRecord({ id: task, requestedAt: this.#call.at })), cleanup];
  }
}
