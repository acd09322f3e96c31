/**
 * The group commit (`group-commit-store.ts`) merges concurrent calls of `commit`. Calls that
 * conflict on a key must stay apart and in order, and these in-memory locks ensure that.
 *
 * An *owner* is one such call, with its parts. A `Part` is one conditional transaction: writes that
 * are applied only if its guards (conditions on keys) hold. A part *reads* the keys of its guards
 * and of `otherwise`. The owner calls `lock` on arrival, is sent once it has all its locks, and
 * calls `release` after the answer.
 */
import type { Part } from "./part.ts";

/**
 * # Read-write locks on keys, for the group commit
 *
 * On arrival, an owner locks all keys that its parts name: exclusively if it writes them, else
 * shared with other readers. Each key grants its locks in the order of their arrival. Since every
 * owner requests all keys in a single step, there are no deadlocks; since a reader queues behind an
 * earlier writer, no writer starves.
 *
 * Lock and release cost one map access per key, and no owner is ever compared with another. Most
 * keys are written by one owner and named by no other meanwhile: then the map holds that owner's
 * {@link CallLocks} directly. It holds a {@link KeyLock} once somebody else names the key, or if
 * the key is only read.
 *
 * An owner that arrives while there is no other has all keys at once. They enter the map only if a
 * second owner arrives before it leaves, which is rare at an ordinary rate.
 *
 * The map never refers to an owner that has all its keys. A growing map keeps replacing its table,
 * and old tables keep their contents alive until the next full garbage collection: each minor
 * collection would copy parts that were committed long ago.
 */
export class KeyLocks<Owner> {
  readonly #keys = new Map<string, CallLocks<Owner> | KeyLock<Owner>>();
  /** The only owner, whose keys are not in the map. */
  #soleOwner: { readonly locks: CallLocks<Owner>; readonly parts: readonly Part[] } | undefined;

  /** Requests every key of `parts`; the owner has all of them once `awaited` is 0. */
  lock(owner: Owner, parts: readonly Part[]): CallLocks<Owner> {
    const locks = new CallLocks<Owner>();
    // A second owner has arrived, so the keys of the first must now be entered in the map.
    if (this.#soleOwner) this.#lockAll(this.#soleOwner.locks, this.#soleOwner.parts);
    const isOnly = !this.#soleOwner && this.#keys.size === 0;
    this.#soleOwner = isOnly ? { locks, parts } : undefined;
    if (isOnly) return locks;
    this.#lockAll(locks, parts);
    if (locks.awaited > 0) locks.waiting = owner;
    return locks;
  }

  /** Releases the keys of `parts`, and calls `granted` for each owner that now has all keys. */
  release(locks: CallLocks<Owner>, parts: readonly Part[], granted: (next: Owner) => void): void {
    if (this.#soleOwner?.locks === locks) {
      this.#soleOwner = undefined;
      return;
    }
    for (const { writes } of parts) {
      for (const { key } of writes) {
        const keyLock = this.#keys.get(key);
        if (keyLock === locks) this.#keys.delete(key);
        else if (keyLock instanceof KeyLock && keyLock.writer === locks) {
          keyLock.writer = undefined;
          this.#grantWaiting(keyLock, granted);
        }
      }
    }
    for (const keyLock of locks.reads ?? []) {
      keyLock.readers -= 1;
      this.#grantWaiting(keyLock, granted);
    }
  }

  #lockAll(locks: CallLocks<Owner>, parts: readonly Part[]): void {
    for (const { writes } of parts) for (const { key } of writes) this.#lockWrite(locks, key);
    for (const { guards, otherwise } of parts) {
      for (const { key } of guards) this.#lockRead(locks, key);
      if (otherwise) for (const key of otherwise) this.#lockRead(locks, key);
    }
  }

  #lockWrite(locks: CallLocks<Owner>, key: string): void {
    const holder = this.#keys.get(key);
    if (holder === undefined) this.#keys.set(key, locks);
    else if (holder !== locks) this.#grantOrQueue(this.#keyLockOf(key, holder), locks, true);
  }

  #lockRead(locks: CallLocks<Owner>, key: string): void {
    const holder = this.#keys.get(key);
    // The same parts write this key, so they have it already.
    if (holder === locks) return;
    this.#grantOrQueue(this.#keyLockOf(key, holder), locks, false);
  }

  /** The key's full {@link KeyLock}. Creates it if the key is free, or only has a single writer. */
  #keyLockOf(key: string, holder: CallLocks<Owner> | KeyLock<Owner> | undefined): KeyLock<Owner> {
    if (holder instanceof KeyLock) return holder;
    const keyLock = new KeyLock(key, holder);
    this.#keys.set(key, keyLock);
    return keyLock;
  }

  /**
   * Grants the lock at once if it is available and nobody waits for it, else queues the request.
   */
  #grantOrQueue(keyLock: KeyLock<Owner>, locks: CallLocks<Owner>, write: boolean): void {
    // The same parts have named this key before; writes are locked first.
    if (keyLock.latest === locks) return;
    keyLock.latest = locks;
    if (keyLock.first === undefined && keyLock.admits(write)) {
      keyLock.hold(locks, write);
      return;
    }
    locks.awaited += 1;
    const lock: Lock<Owner> = { locks, write, next: undefined };
    if (keyLock.last === undefined) keyLock.first = lock;
    else keyLock.last.next = lock;
    keyLock.last = lock;
  }

  /**
   * After a release, grants the waiting locks in order as far as they are compatible. Calls
   * `granted` for each owner that then has all its keys.
   */
  #grantWaiting(keyLock: KeyLock<Owner>, granted: (next: Owner) => void): void {
    let lock = keyLock.first;
    while (lock !== undefined && keyLock.admits(lock.write)) {
      const { locks, write } = lock;
      keyLock.hold(locks, write);
      locks.awaited -= 1;
      const owner = locks.waiting;
      if (locks.awaited === 0 && owner !== undefined) {
        locks.waiting = undefined;
        granted(owner);
      }
      lock = lock.next;
    }
    keyLock.first = lock;
    if (lock === undefined) keyLock.last = undefined;
    if (keyLock.readers === 0 && keyLock.writer === undefined) this.#keys.delete(keyLock.key);
  }
}

/** The state of one owner's locks. */
export class CallLocks<Owner> {
  /** Number of locks that are not granted yet. */
  awaited = 0;
  /** The owner, as long as it waits for keys. */
  waiting: Owner | undefined;
  /** The keys that the owner reads and shares. */
  reads: KeyLock<Owner>[] | undefined;
}

/** A request for a key's lock that waits in that key's queue. */
interface Lock<Owner> {
  readonly locks: CallLocks<Owner>;
  readonly write: boolean;
  next: Lock<Owner> | undefined;
}

/** A key that several owners have named, or that is only read. */
class KeyLock<Owner> {
  readonly key: string;
  readers = 0;
  writer: CallLocks<Owner> | undefined;
  /** The owner of the latest lock, to recognize a key that the same parts name twice. */
  latest: CallLocks<Owner> | undefined;
  /** The waiting locks, oldest first, as a linked list. */
  first: Lock<Owner> | undefined;
  last: Lock<Owner> | undefined;

  constructor(key: string, writer: CallLocks<Owner> | undefined) {
    this.key = key;
    this.writer = writer;
    this.latest = writer;
  }

  /** Whether a write lock, or else a read lock, is compatible with the present holders. */
  admits(write: boolean): boolean {
    return this.writer === undefined && (!write || this.readers === 0);
  }

  hold(locks: CallLocks<Owner>, write: boolean): void {
    if (write) {
      this.writer = locks;
      return;
    }
    this.readers += 1;
    if (locks.reads) locks.reads.push(this);
    else locks.reads = [this];
  }
}
