/**
 * The *gate* of the embedded store is a lock that all processes on one directory share. `tables.ts`
 * holds it while it opens the LMDB data file and during every write transaction, because LMDB can
 * lose data if the two overlap. "The binding" is the npm package `lmdb`.
 *
 * `insideExitGate` is a separate mechanism within one process: it keeps the process from exiting
 * while a thread is in a native LMDB call.
 */
import { systemRandom } from "../../base/values/random.ts";
import { insideExitGate } from "./exit-gate.ts";
import { lmdb } from "./lmdb.ts";

/**
 * Keeps opening a store and writing to it apart.
 *
 * LMDB allows one writing process at a time, but two of its operations affect others without
 * holding that lock (`mdb.c` of `lmdb` 3.5.12):
 *
 * - **Opening a file publishes the number of the newest transaction**, as read a moment before
 *   (`mdb_env_open2`). If another process has committed in between, the next transaction replaces
 *   that one: confirmed data are lost, or the file is damaged. So there is a second LMDB file that
 *   stays empty, the gate. Whoever writes to the store or opens it holds the gate's write lock.
 *   When the owner dies, the system passes the lock on.
 * - **The last process that closes a file destroys its locks** (`mdb_env_close_active`). Another
 *   process that opens the file in the same microseconds gets destroyed locks, and has to close and
 *   open it again. The binding's `open` does not do that, so {@link openFile} goes first.
 *
 * LMDB identifies processes and threads by their ids. In containers with separate process ids two
 * may have the same one, and a lock may then be passed on while it is held. A second process with
 * the same id is detected and refused; `docs/operating/stores.md` covers the rest.
 *
 * All this needs LMDB's environment itself, which the binding exports as an internal. Therefore its
 * version is pinned in `package.json`.
 */
export interface Gate {
  /**
   * Runs `act` while no other thread or process is inside. Not reentrant.
   *
   * @throws what `act` throws.
   */
  enter<T>(act: () => T): T;
  close(): void;
}

/** The gate's file in the store's directory. */
export const GATE_FILE = "etask.gate";

/** Its lock file, which also holds LMDB's table of readers. */
export const GATE_LOCK_FILE = "etask.gate-lock";

/** How LMDB opens a file. The first thread of a process decides for all others. */
export interface FileOptions {
  readonly path: string;
  /** Reserved address space in bytes. */
  readonly mapSize: number;
  /** Most concurrent readers, counting threads of all processes; LMDB refuses more. */
  readonly maxReaders: number;
  /** The mode of the files it creates. */
  readonly permissionsMode: number;
}

/** LMDB's environment, as the binding wraps it. */
interface Environment {
  open(options: FileOptions & { keyBytes: Uint8Array }, flags: number, bindingFlags: number): void;
  /** Begins a write transaction. If that fails, its id is 0. */
  beginTxn(flags: number): void;
  getWriteTxnId(): number;
  abortTxn(): void;
  close(): void;
}

interface NativeAddon {
  readonly Env: new () => Environment;
  readonly Txn: new (file: Environment, flags: number) => { abort(): void };
}

const { nativeAddon } = lmdb as unknown as { readonly nativeAddon: NativeAddon };

/** `MDB_NOSUBDIR`: the path names the file itself, not a directory. */
const NO_SUBDIRECTORY = 0x4000;

/** A key buffer that the binding requires even if no key is ever read. */
const keyBytes = new Uint8Array(4_096);

/** `MDB_RDONLY` */
const READ_ONLY = 0x20000;

/** LMDB's answer when another process with the same id is registered as a reader. */
const EAGAIN = 11;

/** Most attempts to open a file that cannot be opened, or whose lock does not work. */
const OPEN_TRIES_MAX = 3;
/**
 * Most attempts to get working locks on the data file. Few are needed: nobody opens that file
 * outside the gate, so at most one process, the last, can be closing it.
 */
const LOCK_TRIES_MAX = 10;
/** The same limit for the gate's own file, which any process may open or close at any time. */
const GATE_LOCK_TRIES_MAX = 1_000;

/** Pause before the next attempt; random, so that concurrent attempts drift apart. */
const PAUSE_MS_MAX = 10;

/** Opens the gate of a directory. @throws what LMDB throws. */
export function openGate(directory: string): Gate {
  const options = { mapSize: 2 ** 20, maxReaders: 126, permissionsMode: 0o600 };
  const path = `${directory}/${GATE_FILE}`;
  const file = insideExitGate(() => openFile({ path, ...options }, GATE_LOCK_TRIES_MAX));
  return {
    enter: (act) => insideExitGate(() => locked(file, act)),
    close: () => insideExitGate(() => file.close()),
  };
}

/** Runs `open` while the file is already open with working locks. @throws what LMDB throws. */
export function withFile<T>(options: FileOptions, open: () => T): T {
  const file = openFile(options, LOCK_TRIES_MAX);
  try {
    requireUniquePid(file);
    return open();
  } finally {
    file.close();
  }
}

/** Opens an LMDB file and tests its write lock. If either step fails, tries again after a pause. */
function openFile(options: FileOptions, lockTriesMax: number): Environment {
  for (let tries = 1; ; tries++) {
    const file = new nativeAddon.Env();
    let opened = false;
    try {
      file.open({ ...options, keyBytes }, NO_SUBDIRECTORY, 0);
      opened = true;
      locked(file, () => {});
      return file;
    } catch (error) {
      if (opened) file.close();
      if (tries >= (opened ? lockTriesMax : OPEN_TRIES_MAX)) throw error;
    }
    pause(systemRandom.next() * PAUSE_MS_MAX);
  }
}

/** Throws if another process with our PID has the file open. Beginning a read detects that. */
function requireUniquePid(file: Environment): void {
  try {
    new nativeAddon.Txn(file, READ_ONLY).abort();
  } catch (error) {
    if ((error as { code?: unknown }).code !== EAGAIN) throw error;
    throw new Error(
      `another process with PID ${process.pid} has it open: containers that share a store must ` +
        "share a PID namespace",
    );
  }
}

/** Runs `act` within a write transaction that writes nothing. */
function locked<T>(file: Environment, act: () => T): T {
  file.beginTxn(0);
  try {
    if (file.getWriteTxnId() === 0) {
      throw new Error(
        "LMDB cannot lock it; if a write by this process failed, restart the process",
      );
    }
    return act();
  } finally {
    file.abortTxn();
  }
}

/** Blocks the thread for `ms`, because opening is synchronous. */
function pause(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)), 0, 0, ms);
}
