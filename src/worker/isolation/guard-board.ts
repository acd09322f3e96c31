/**
 * A process that runs isolated tasks has a second thread, the *guard*, which polls the memory use
 * while the main thread is busy with a task. When the main thread has been idle for a while, the
 * guard stops polling and sleeps until it gets a message.
 *
 * The two threads share two flags, `BUSY` and `ASLEEP`, so that the main thread need not send a
 * message for every attempt. The main thread sets `BUSY` before it reads `ASLEEP`, and the guard
 * sets `ASLEEP` before it reads `BUSY`. So at least one of the two notices the other. The constants
 * are the indexes of the flags.
 */
const BUSY = 0;
const ASLEEP = 1;

/** The flags, as one of the two threads sees them. */
export class GuardBoard {
  readonly #flags: Int32Array;

  constructor(shared: SharedArrayBuffer = new SharedArrayBuffer(8)) {
    this.#flags = new Int32Array(shared);
  }

  /** The memory from which the other thread creates its board. */
  get shared(): SharedArrayBuffer {
    return this.#flags.buffer as SharedArrayBuffer;
  }

  get busy(): boolean {
    return Atomics.load(this.#flags, BUSY) === 1;
  }

  /** Called by the main thread. Returns true if it must send a message to wake the guard. */
  setBusy(busy: boolean): boolean {
    Atomics.store(this.#flags, BUSY, busy ? 1 : 0);
    return busy && Atomics.exchange(this.#flags, ASLEEP, 0) === 1;
  }

  /** Called by the guard. Returns true if it may sleep, and false if it must keep polling. */
  fallAsleep(): boolean {
    Atomics.store(this.#flags, ASLEEP, 1);
    if (!this.busy) return true;
    // The main thread has just become busy. If it has already cleared `ASLEEP`, it also sends a
    // message, so the guard may sleep. Otherwise the guard clears the flag and stays awake.
    return Atomics.exchange(this.#flags, ASLEEP, 0) === 0;
  }
}
