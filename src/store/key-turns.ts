import type { Part } from "./part.ts";

/**
 * # Whose turn it is at each key
 *
 * On arrival, an owner locks all keys that its parts name: exclusively if it writes them, else
 * shared with other readers. Each key grants its locks in the order of their arrival. Since every
 * owner requests all keys in a single step, there are no deadlocks; since a reader queues behind an
 * earlier writer, no writer starves.
 *
 * Lock and release cost one map access per key, and no owner is ever compared with another. Most
 * keys are written by one owner and named by no other meanwhile: then the map holds that owner's
 * {@link CallTurns} directly. It holds a {@link KeyTurn} once somebody else names the key, or if
 * the key is only read.
 *
 * An owner that arrives while there is no other has all keys at once. They enter the map only if a
 * second owner arrives before it leaves, which is rare at an ordinary rate.
 *
 * The map never refers to an owner that has all its keys. A growing map keeps replacing its table,
 * and old tables keep their contents alive until the next full garbage collection: each minor
 * collection would copy parts that were committed long ago.
 */
export class KeyTurns<Owner> {
  readonly #keys = new Map<string, CallTurns<Owner> | KeyTurn<Owner>>();
  /** The only owner, whose keys are not in the map. */
  #only: { readonly turns: CallTurns<Owner>; readonly parts: readonly Part[] } | undefined;

  /** Requests every key of `parts`; the owner has all of them once `awaited` is 0. */
  lock(owner: Owner, parts: readonly Part[]): CallTurns<Owner> {
    const turns = new CallTurns<Owner>();
    if (this.#only) this.#lockAll(this.#only.turns, this.#only.parts);
    const isOnly = !this.#only && this.#keys.size === 0;
    this.#only = isOnly ? { turns, parts } : undefined;
    if (isOnly) return turns;
    this.#lockAll(turns, parts);
    if (turns.awaited > 0) turns.waiting = owner;
    return turns;
  }

  /**
   * Releases all keys locked for `parts`; calls `granted` for each owner that thereby has all of
   * its keys.
   */
  release(turns: CallTurns<Owner>, parts: readonly Part[], granted: (next: Owner) => void): void {
    if (this.#only?.turns === turns) {
      this.#only = undefined;
      return;
    }
    for (const { writes } of parts) {
      for (const { key } of writes) {
        const turn = this.#keys.get(key);
        if (turn === turns) this.#keys.delete(key);
        else if (turn instanceof KeyTurn && turn.writer === turns) {
          turn.writer = undefined;
          this.#advance(turn, granted);
        }
      }
    }
    for (const turn of turns.reads ?? []) {
      turn.readers -= 1;
      this.#advance(turn, granted);
    }
  }

  #lockAll(turns: CallTurns<Owner>, parts: readonly Part[]): void {
    for (const { writes } of parts) for (const { key } of writes) this.#lockWrite(turns, key);
    for (const { guards, otherwise } of parts) {
      for (const { key } of guards) this.#lockRead(turns, key);
      if (otherwise) for (const key of otherwise) this.#lockRead(turns, key);
    }
  }

  #lockWrite(turns: CallTurns<Owner>, key: string): void {
    const holder = this.#keys.get(key);
    if (holder === undefined) this.#keys.set(key, turns);
    else if (holder !== turns) this.#queue(this.#shared(key, holder), turns, true);
  }

  #lockRead(turns: CallTurns<Owner>, key: string): void {
    const holder = this.#keys.get(key);
    // The same parts write this key, so they have it already.
    if (holder === turns) return;
    this.#queue(this.#shared(key, holder), turns, false);
  }

  #shared(key: string, holder: CallTurns<Owner> | KeyTurn<Owner> | undefined): KeyTurn<Owner> {
    if (holder instanceof KeyTurn) return holder;
    const turn = new KeyTurn(key, holder);
    this.#keys.set(key, turn);
    return turn;
  }

  #queue(turn: KeyTurn<Owner>, turns: CallTurns<Owner>, write: boolean): void {
    // The same parts have named this key before; writes are locked first.
    if (turn.latest === turns) return;
    turn.latest = turns;
    if (turn.first === undefined && turn.admits(write)) {
      turn.hold(turns, write);
      return;
    }
    turns.awaited += 1;
    const lock: Lock<Owner> = { turns, write, next: undefined };
    if (turn.last === undefined) turn.first = lock;
    else turn.last.next = lock;
    turn.last = lock;
  }

  #advance(turn: KeyTurn<Owner>, granted: (next: Owner) => void): void {
    let lock = turn.first;
    while (lock !== undefined && turn.admits(lock.write)) {
      const { turns, write } = lock;
      turn.hold(turns, write);
      turns.awaited -= 1;
      const owner = turns.waiting;
      if (turns.awaited === 0 && owner !== undefined) {
        turns.waiting = undefined;
        granted(owner);
      }
      lock = lock.next;
    }
    turn.first = lock;
    if (lock === undefined) turn.last = undefined;
    if (turn.readers === 0 && turn.writer === undefined) this.#keys.delete(turn.key);
  }
}

/** The state of one owner's locks. */
export class CallTurns<Owner> {
  /** Number of locks that are not granted yet. */
  awaited = 0;
  /** The owner, as long as it waits for keys. */
  waiting: Owner | undefined;
  /** The keys that the owner reads and shares. */
  reads: KeyTurn<Owner>[] | undefined;
}

interface Lock<Owner> {
  readonly turns: CallTurns<Owner>;
  readonly write: boolean;
  next: Lock<Owner> | undefined;
}

/** A key that several owners have named, or that is only read. */
class KeyTurn<Owner> {
  readonly key: string;
  readers = 0;
  writer: CallTurns<Owner> | undefined;
  /** The owner of the latest lock, to recognize a key that the same parts name twice. */
  latest: CallTurns<Owner> | undefined;
  /** The waiting locks, oldest first, as a linked list. */
  first: Lock<Owner> | undefined;
  last: Lock<Owner> | undefined;

  constructor(key: string, writer: CallTurns<Owner> | undefined) {
    this.key = key;
    this.writer = writer;
    this.latest = writer;
  }

  admits(write: boolean): boolean {
    return this.writer === undefined && (!write || this.readers === 0);
  }

  hold(turns: CallTurns<Owner>, write: boolean): void {
    if (write) {
      this.writer = turns;
      return;
    }
    this.readers += 1;
    if (turns.reads) turns.reads.push(this);
    else turns.reads = [this];
  }
}
