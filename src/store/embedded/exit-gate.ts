/**
 * Keeps the process from exiting while a thread is using LMDB.
 *
 * When the main thread calls `process.exit` or dies of an error, other threads are stopped wherever
 * they are. If one is inside an LMDB transaction, the process hangs: the binding's clean-up waits
 * for a lock that the stopped thread holds, and every other process waits for the transaction. If
 * it is inside any other call of the binding, the process may abort. So the threads share a gate: a
 * thread enters it for every use of the binding, and the exit handler of the main thread closes it
 * and waits until nobody is inside.
 *
 * `Worker.terminate` offers no such chance: end a thread with an open store by a message instead. A
 * signal that kills the process is harmless, because the system passes the lock to another process.
 *
 * Each thread enters before it checks whether the gate is closed, and the handler closes the gate
 * before it checks who is inside, so at least one of the two notices the other.
 */
import { getEnvironmentData, isMainThread, setEnvironmentData } from "node:worker_threads";

const KEY = "etask:embedded:exit-gate";
/** The index of the gate's flag in its shared array: 1 once the process is exiting. */
const CLOSED = 0;
/** The index of the gate's counter: how many threads are using LMDB. */
const INSIDE = 1;

/**
 * How long the exit waits for a thread to leave the gate. The thread may be stuck on the disk, or
 * behind another process that was suspended while it held the lock. Node would wait for that thread
 * for ever, so the process kills itself after this time.
 */
const WAIT_MS_MAX = 5_000;

let shared: Int32Array<SharedArrayBuffer> | undefined;

// Created before any thread starts: a gate made by a thread would not learn of the exit.
if (isMainThread) exitGate();

/** Runs `act` and keeps the process from exiting meanwhile; throws if the exit has begun. */
export function insideExitGate<T>(act: () => T): T {
  if (isMainThread) return act();
  const gate = exitGate();
  Atomics.add(gate, INSIDE, 1);
  try {
    if (Atomics.load(gate, CLOSED) !== 0) throw new Error("the process is exiting");
    return act();
  } finally {
    Atomics.sub(gate, INSIDE, 1);
    Atomics.notify(gate, INSIDE);
  }
}

/** The gate of this process; threads inherit it from the thread that starts them. */
function exitGate(): Int32Array<SharedArrayBuffer> {
  if (shared !== undefined) return shared;
  const inherited: unknown = getEnvironmentData(KEY);
  if (inherited instanceof SharedArrayBuffer) {
    shared = new Int32Array(inherited);
    return shared;
  }
  const gate = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT));
  setEnvironmentData(KEY, gate.buffer);
  process.on("exit", () => close(gate));
  shared = gate;
  return gate;
}

function close(gate: Int32Array<SharedArrayBuffer>): void {
  Atomics.store(gate, CLOSED, 1);
  for (let inside = Atomics.load(gate, INSIDE); inside > 0; inside = Atomics.load(gate, INSIDE)) {
    if (Atomics.wait(gate, INSIDE, inside, WAIT_MS_MAX) === "timed-out") {
      process.kill(process.pid, "SIGKILL");
      // Process 1 of a container cannot kill itself by a signal, but `abort` ends it.
      process.abort();
    }
  }
}
