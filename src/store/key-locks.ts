/**
 * The group commit (`group-commit-store.ts`) merges concurrent calls of `commit`. Calls that
 * conflict on a key must stay apart and in order, and these in-memory locks ensure that.
 *
 * A call is the `Owner` of its locks. It calls `lock` on arrival, is sent once it has them all,
 * and calls `release` after the answer. It needs a write lock on each key that it writes, and a
 * read lock on the keys of its guards and on those that it reads if a guard fails (`otherwise`).
 */
import type { Part } from "./part.ts";

/**
 * Each key grants its locks in the order of their arrival. Since every owner requests all keys in a
 * single step, there are no deadlocks; since a reader queues behind a writer, no writer starves.
 *
 * Conflicts are rare, so a locked key is recorded as cheaply as possible:
 *
 * 1. Not at all, while there is only one owner (`#soleOwner`).
 * 2. As its writer's {@link OwnerLocks}, while no other owner names the key.
 * 3. As a {@link KeyQueue}, once another owner names it, or if it is only read.
 */
export class KeyLocks<Owner> {
  readonly #keys = new Map<string, OwnerLocks<Owner> | KeyQueue<Owner>>();
  #soleOwner: { readonly locks: OwnerLocks<Owner>; readonly parts: readonly Part[] } | undefined;

  /** Requests every key of `parts`; the owner has all of them once `awaited` is 0. */
  lock(owner: Owner, parts: readonly Part[]): OwnerLocks<Owner> {
    const locks = new OwnerLocks<Owner>();
    // A second owner has arrived, so the keys of the first must now be entered in the map.
    if (this.#soleOwner) this.#lockAll(this.#soleOwner.locks, this.#soleOwner.parts);
    const isOnly = !this.#soleOwner && this.#keys.size === 0;
    this.#soleOwner = isOnly ? { locks, parts } : undefined;
    if (isOnly) return locks;
    this.#lockAll(locks, parts);
    if (locks.awaited > 0) locks.waiting = owner;
    return locks;
  }

  /** Releases the keys of `parts`, and calls `onReady` for each owner that now has all keys. */
  release(locks: OwnerLocks<Owner>, parts: readonly Part[], onReady: (next: Owner) => void): void {
    if (this.#soleOwner?.locks === locks) {
      this.#soleOwner = undefined;
      return;
    }
    for (const { writes } of parts) {
      for (const { key } of writes) {
        const queue = this.#keys.get(key);
        if (queue === locks) this.#keys.delete(key);
        else if (queue instanceof KeyQueue && queue.writer === locks) {
          queue.writer = undefined;
          this.#grantWaiting(queue, onReady);
        }
      }
    }
    for (const queue of locks.reads ?? []) {
      queue.readers -= 1;
      this.#grantWaiting(queue, onReady);
    }
  }

  #lockAll(locks: OwnerLocks<Owner>, parts: readonly Part[]): void {
    for (const { writes } of parts) for (const { key } of writes) this.#lockWrite(locks, key);
    for (const { guards, otherwise } of parts) {
      for (const { key } of guards) this.#lockRead(locks, key);
      if (otherwise) for (const key of otherwise) this.#lockRead(locks, key);
    }
  }

  #lockWrite(locks: OwnerLocks<Owner>, key: string): void {
    const holder = this.#keys.get(key);
    if (holder === undefined) this.#keys.set(key, locks);
    else if (holder !== locks) this.#grantOrQueue(this.#queueOf(key, holder), locks, true);
  }

  #lockRead(locks: OwnerLocks<Owner>, key: string): void {
    const holder = this.#keys.get(key);
    // The same parts write this key, so they have it already.
    if (holder === locks) return;
    this.#grantOrQueue(this.#queueOf(key, holder), locks, false);
  }

  /** The key's {@link KeyQueue}. Creates it if the key is free, or only has a single writer. */
  #queueOf(key: string, holder: OwnerLocks<Owner> | KeyQueue<Owner> | undefined): KeyQueue<Owner> {
    if (holder instanceof KeyQueue) return holder;
    const queue = new KeyQueue(key, holder);
    this.#keys.set(key, queue);
    return queue;
  }

  /** Grants the lock if it is available and nobody waits for it, else queues the request. */
  #grantOrQueue(queue: KeyQueue<Owner>, locks: OwnerLocks<Owner>, write: boolean): void {
    // The same parts have named this key before; writes are locked first.
    if (queue.latest === locks) return;
    queue.latest = locks;
    if (queue.first === undefined && queue.admits(write)) {
      queue.hold(locks, write);
      return;
    }
    locks.awaited += 1;
    const request: LockRequest<Owner> = { locks, write, next: undefined };
    if (queue.last === undefined) queue.first = request;
    else queue.last.next = request;
    queue.last = request;
  }

  /**
   * After a release, grants the waiting locks in order as far as they are compatible. Calls
   * `onReady` for each owner that then has all its keys.
   */
  #grantWaiting(queue: KeyQueue<Owner>, onReady: (next: Owner) => void): void {
    let request = queue.first;
    while (request !== undefined && queue.admits(request.write)) {
      const { locks, write } = request;
      queue.hold(locks, write);
      locks.awaited -= 1;
      const owner = locks.waiting;
      if (locks.awaited === 0 && owner !== undefined) {
        locks.waiting = undefined;
        onReady(owner);
      }
      request = request.next;
    }
    queue.first = request;
    if (request === undefined) queue.last = undefined;
    if (queue.readers === 0 && queue.writer === undefined) this.#keys.delete(queue.key);
  }
}

/** The state of one owner's locks. */
export class OwnerLocks<Owner> {
  /** Number of locks that are not granted yet. */
  awaited = 0;
  /**
   * The owner, only as long as it waits for keys. The map of keys must not refer to it afterwards:
   * the discarded tables of a growing map keep their contents alive until the next full garbage
   * collection, so each minor collection would copy parts that were committed long ago.
   */
  waiting: Owner | undefined;
  /** The keys that the owner reads and shares. */
  reads: KeyQueue<Owner>[] | undefined;
}

/** A request for a key's lock that waits in that key's queue. */
interface LockRequest<Owner> {
  readonly locks: OwnerLocks<Owner>;
  readonly write: boolean;
  next: LockRequest<Owner> | undefined;
}

/** A key that several owners have named, or that is only read. */
class KeyQueue<Owner> {
  readonly key: string;
  readers = 0;
  writer: OwnerLocks<Owner> | undefined;
  /** The owner of the latest lock, to recognize a key that the same parts name twice. */
  latest: OwnerLocks<Owner> | undefined;
  /** The waiting locks, oldest first, as a linked list. */
  first: LockRequest<Owner> | undefined;
  last: LockRequest<Owner> | undefined;

  constructor(key: string, writer: OwnerLocks<Owner> | undefined) {
    this.key = key;
    this.writer = writer;
    this.latest = writer;
  }

  /** Whether a write lock, or else a read lock, is compatible with the present holders. */
  admits(write: boolean): boolean {
    return this.writer === undefined && (!write || this.readers === 0);
  }

  hold(locks: OwnerLocks<Owner>, write: boolean): void {
    if (write) {
      this.writer = locks;
      return;
    }
    this.readers += 1;
    if (locks.reads) locks.reads.push(this);
    else locks.reads = [this];
  }
}
