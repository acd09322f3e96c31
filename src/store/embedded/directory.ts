/**
 * Opens the directory of an embedded store, which keeps its data in an LMDB file. `openDirectory`
 * creates the directory if needed, checks that it is ours, writable and undamaged, opens the
 * tables, and checks their format version. Problems become a `StoreRefusedError` that says what to
 * do.
 */
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { unlessThrows } from "../../base/unless-throws.ts";
import type { Random } from "../../base/values/random.ts";
import { StoreRefusedError } from "../store-errors.ts";
import { requireSound, requireWhole } from "./damage.ts";
import { requireSpace, SPACE_FILE } from "./free-space.ts";
import { GATE_FILE, GATE_LOCK_FILE } from "./gate.ts";
import { NOTICE_FILE } from "./notice.ts";
import {
  closeDataFile,
  DATA_FILE,
  type DataFile,
  LOCK_FILE,
  META,
  openDataFile,
  openTables,
  snapshot,
  type Tables,
  transaction,
} from "./tables.ts";

/** Version of the tables and their records. */
const FORMAT_VERSION = 2;

const FORMAT_NAME = "etask embedded store";

/** Present in the root of every new ext4 volume. */
const VOLUME_FOLDER = "lost+found";

const IGNORE_FILE = ".gitignore";
const STORE_FILES = [DATA_FILE, LOCK_FILE, GATE_FILE, GATE_LOCK_FILE, NOTICE_FILE];

/**
 * Opens the store's tables in a directory, creating both if they are missing.
 *
 * A directory that has other files and no data file is refused and left untouched. One with only
 * some of our files is accepted, because another process may be creating them right now, or may
 * have died while doing so.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) saying what is wrong and what to do.
 */
export function openDirectory(directory: string, random: Random): Tables {
  refuseDeno(directory);
  const isNew = prepareDirectory(directory);
  requireSound(join(directory, DATA_FILE));
  withRefusalErrors(directory, () => requireSpaceForLocks(directory));
  const file = withRefusalErrors(directory, () => openDataFile(directory));
  try {
    withRefusalErrors(directory, () => requireOurs(file));
    const tables = withRefusalErrors(directory, () => openTables(file));
    snapshot(tables, () => requireWhole(tables));
    requireFormat(directory, tables, random);
    keepOutOfGit(directory);
    if (isNew) [directory, dirname(directory)].forEach(syncDirectory);
    return tables;
  } catch (error) {
    void closeDataFile(file);
    throw error;
  }
}

/** Deno's monotonic clock starts with the process, so each lease would seem to predate a reboot. */
function refuseDeno(directory: string): void {
  if (process.versions.deno === undefined) return;
  throw new StoreRefusedError(
    `Deno cannot use the embedded store in ${directory}: its clock would end the leases of other ` +
      "processes. Run this program with Node, or name a PostgreSQL or etcd store.",
  );
}

/** Returns whether the directory or its first file is new and must be made durable. */
function prepareDirectory(directory: string): boolean {
  return withRefusalErrors(directory, () => {
    makeDirectory(directory);
    const files = readdirSync(directory);
    const foreign = files.find(isForeign);
    if (foreign !== undefined && !files.includes(DATA_FILE)) {
      throw new StoreRefusedError(
        `${directory} contains other files (${foreign}) and no etask store. Give the store its ` +
          "own directory.",
      );
    }
    accessSync(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    for (const file of files.filter((file) => STORE_FILES.includes(file))) {
      accessSync(join(directory, file), constants.R_OK | constants.W_OK);
    }
    return !files.includes(DATA_FILE);
  });
}

function isForeign(file: string): boolean {
  const known = [...STORE_FILES, IGNORE_FILE, VOLUME_FOLDER];
  return !known.includes(file) && !file.startsWith(SPACE_FILE);
}

/**
 * Hides the store from Git, unless the directory also holds files of the user. compat(data): comes
 * after the data file, without which earlier versions refuse a directory that has a `.gitignore`.
 */
function keepOutOfGit(directory: string): void {
  const files = readdirSync(directory);
  if (files.includes(IGNORE_FILE) || files.some(isForeign)) return;
  const path = join(directory, IGNORE_FILE);
  try {
    writeFileSync(path, "# Created by etask.\n*\n");
  } catch {
    // A store on a full disk must still open. The next opening tries again.
    rmSync(path, { force: true });
  }
}

/**
 * Creates a directory and its parents. Node's recursive `mkdir` never returns where the system
 * refuses to create one, as under `/proc`.
 */
function makeDirectory(directory: string): void {
  const above = dirname(directory);
  if (above !== directory && !existsSync(above)) makeDirectory(above);
  try {
    mkdirSync(directory, { mode: 0o700 });
  } catch (error) {
    if (!statSync(directory, { throwIfNoEntry: false })?.isDirectory()) throw error;
  }
}

/**
 * LMDB maps its lock files into memory, and the system kills a process that touches a page of them
 * for which the disk has no space. So before such a file is created, this checks for free space.
 */
function requireSpaceForLocks(directory: string): void {
  const locks = [LOCK_FILE, GATE_LOCK_FILE].map((file) =>
    statSync(join(directory, file), { throwIfNoEntry: false }),
  );
  if (locks.some((lock) => lock === undefined || lock.blocks === 0)) requireSpace(directory, 0);
}

/** Rejects another program's LMDB file before anything is written. Ours is empty or has `meta`. */
function requireOurs(file: DataFile): void {
  const { directory, root } = file;
  const names = snapshot(file, () => [...root.getKeys({ start: " " })]);
  const ours = names.some((name) => name.replace(/\0$/, "") === "meta");
  if (names.length === 0 || ours) return;
  throw new StoreRefusedError(
    `${join(directory, DATA_FILE)} is not an etask store: it is another program's LMDB file, or ` +
      "was copied while a process had the store open. Give the store its own directory, or " +
      "restore a copy made while the store was closed.",
  );
}

/** The content of {@link META.format}. The id identifies the store; copies share it. */
interface Format {
  readonly name: string;
  readonly version: number;
  readonly id: string;
}

/** Writes the format record of a new store, and checks that this version supports the format. */
function requireFormat(directory: string, tables: Tables, random: Random): void {
  const { meta } = tables;
  if (snapshot(tables, () => meta.get(META.format)) === undefined) {
    const format: Format = { name: FORMAT_NAME, version: FORMAT_VERSION, id: random.hex(16) };
    const write = () => {
      if (meta.get(META.format) === undefined) {
        meta.putSync(META.format, Buffer.from(JSON.stringify(format)));
      }
      return format;
    };
    withRefusalErrors(directory, () => transaction(tables, write));
  }
  const format = parseFormat(snapshot(tables, () => meta.get(META.format)));
  if (format?.name !== FORMAT_NAME) {
    throw new StoreRefusedError(
      `${directory} does not contain an etask store, or the store is damaged.`,
    );
  }
  if (format.version === FORMAT_VERSION) return;
  throw new StoreRefusedError(
    `${directory} was written by another version of etask (format ${format.version}; this one ` +
      `supports ${FORMAT_VERSION}). Use a version of etask that supports it.`,
  );
}

function parseFormat(record: Buffer | undefined): Partial<Format> | undefined {
  return unlessThrows(() => JSON.parse(String(record)) as Partial<Format>);
}

const REASONS: Readonly<Record<string, string>> = {
  EEXIST: "is a file. Specify a directory",
  ENOTDIR: "has a file as a parent. Specify a directory",
  EACCES: "is not writable. Change its permissions, or run as its owner",
  EPERM: "is not writable. Change its permissions, or run as its owner",
  EROFS: "is on a read-only file system. Specify a writable directory",
  ENOSPC: "is on a full disk. Free some space",
  EDQUOT: "is on a full disk. Free some space",
  EFBIG: "has a file size limit that is too low. Raise the system's limit",
};

/** Runs `act`, and turns errors of the system and of LMDB into a `StoreRefusedError`. */
function withRefusalErrors<T>(directory: string, act: () => T): T {
  try {
    return act();
  } catch (error) {
    if (error instanceof StoreRefusedError) throw error;
    const code = error instanceof Error ? (error as { code?: unknown }).code : undefined;
    const reason = REASONS[String(code)];
    const what = error instanceof Error ? error.message : String(error);
    throw new StoreRefusedError(
      reason === undefined
        ? `The embedded store in ${directory} cannot be opened: ${what}.`
        : `${directory} ${reason}. (${what})`,
      { cause: error },
    );
  }
}

/** Makes new names in a directory durable, where the system supports that. */
function syncDirectory(directory: string): void {
  if (process.platform === "win32" || !statSync(directory).isDirectory()) return;
  const handle = openSync(directory, "r");
  try {
    fsyncSync(handle);
  } finally {
    closeSync(handle);
  }
}
