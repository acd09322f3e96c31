import { closeSync, constants, type FSWatcher, openSync, watch, writeSync } from "node:fs";

/**
 * Announces new revisions to other processes: a file of one byte that is written after each
 * transaction. The system's file watch wakes the others within about a millisecond.
 *
 * It is separate from the data file, whose changes are reported several times per transaction and
 * before readers can see them. A notice may be lost (the writer died before sending it, the system
 * has no watches left), so readers also poll now and then.
 */
export interface Notice {
  send(): void;
  close(): void;
}

/** The notice's file name in the store's directory. */
export const NOTICE_FILE = "etask.notice";

/** Opens the notice of a directory for sending. */
export function createNotice(directory: string): Notice {
  const flags = constants.O_WRONLY | constants.O_CREAT;
  const file = openSync(`${directory}/${NOTICE_FILE}`, flags, 0o600);
  const byte = Buffer.from("!");
  return {
    send: () => {
      try {
        writeSync(file, byte, 0, 1, 0);
      } catch {
        // The disk may be full; readers poll anyway.
      }
    },
    close: () => closeSync(file),
  };
}

/** A subscription to notices. */
export interface NoticeWatch {
  /** Whether notices can arrive. */
  readonly works: boolean;
  /** Sets whether it keeps the process alive. */
  hold(held: boolean): void;
  close(): void;
}

/** Calls `onNotice` at each notice until it is closed. */
export function watchNotice(directory: string, onNotice: () => void): NoticeWatch {
  let watcher: FSWatcher | undefined;
  const close = () => {
    watcher?.close();
    watcher = undefined;
  };
  try {
    watcher = watch(`${directory}/${NOTICE_FILE}`, onNotice);
    // The file was removed, or the system ran out of watches; readers poll anyway.
    watcher.on("error", close);
  } catch {
    watcher = undefined;
  }
  return {
    get works() {
      return watcher !== undefined;
    },
    hold: (held) => void (held ? watcher?.ref() : watcher?.unref()),
    close,
  };
}
