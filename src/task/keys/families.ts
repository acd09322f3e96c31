/**
 * The table of key families. A family is the first segment of its keys, and its row says which
 * fields hold user data and what removes the keys. Key builders take their prefixes from here, the
 * codec its fields, and `removal/` the families that it must delete.
 *
 * After a change, describe the keys in `contributing/keyspace.md` and run
 * `npx vitest run docs/keyspace -u`.
 */
import type { ShapeName } from "./user-shapes.ts";

/** What removes the keys of a family. The first five belong to a task, and go with it. */
export type Remover =
  /** The commit that removes the task; see `removal/remove-part.ts`. */
  | "task"
  /** The commit that changes the task's state, or removes the task. */
  | "state"
  /** `removeTree`, before the task: many keys `{id}#…` for each task of the tree. */
  | "tree"
  /** `removeTree`, at the latest: one key `{id}` for each workflow of the tree. */
  | "mark"
  /** An entry of the cleanup index, after the task; see `indexes/cleanup.ts`. */
  | "cleanup"
  /** The process that handles the key, once it has done so. */
  | "handler"
  /** The Beat, once the key is too old or no longer true. */
  | "beat"
  | "lease"
  /** A call or command for this purpose. */
  | "operator"
  | "nothing";

/** Records of a family that hold user data. */
export interface UserData {
  /** Only keys with this after the `#`, or with anything below it if it ends with `/`. */
  readonly part?: string;
  readonly fields: ShapeName;
  /** The segment of the key at which the task's id begins, unless the record names its task. */
  readonly idAt?: number;
}

/** A row of the table. */
export interface Family {
  /** The first that matches a key applies. A codec leaves everything else plain. */
  readonly userData: "none" | readonly UserData[];
  readonly removedBy: Remover;
  /** The family's name is its only key. */
  readonly isSingle?: true;
}

const TABLE = {
  identity: { userData: "none", removedBy: "nothing", isSingle: true },
  meta: { userData: "none", removedBy: "nothing", isSingle: true },
  restored: { userData: "none", removedBy: "nothing", isSingle: true },
  task: {
    userData: [
      { part: "spec", fields: "SPEC" },
      { fields: "TASK", idAt: 1 },
    ],
    removedBy: "task",
  },
  log: { userData: [{ fields: "LOG", idAt: 1 }], removedBy: "task" },
  stream: { userData: [{ fields: "STREAM", idAt: 1 }], removedBy: "cleanup" },
  step: {
    userData: [
      { part: "~passed", fields: "ENGINE_STEP", idAt: 1 },
      { fields: "STEP", idAt: 1 },
    ],
    removedBy: "tree",
  },
  mail: {
    userData: [
      { part: "/~race/", fields: "ENGINE_STEP", idAt: 1 },
      { part: "/~start/input", fields: "START", idAt: 1 },
      { fields: "MAIL", idAt: 1 },
    ],
    removedBy: "tree",
  },
  unread: { userData: "none", removedBy: "beat" },
  hold: { userData: "none", removedBy: "lease" },
  bell: { userData: "none", removedBy: "mark" },
  over: { userData: "none", removedBy: "mark" },
  removing: { userData: "none", removedBy: "mark" },
  ready: { userData: [{ fields: "SPEC" }], removedBy: "state" },
  due: { userData: [{ fields: "SPEC" }], removedBy: "state" },
  call: { userData: "none", removedBy: "state" },
  deadline: { userData: "none", removedBy: "beat" },
  unique: { userData: "none", removedBy: "state" },
  replaced: { userData: "none", removedBy: "beat" },
  throttle: { userData: "none", removedBy: "beat" },
  debounce: { userData: "none", removedBy: "beat" },
  hand: { userData: "none", removedBy: "handler" },
  definition: { userData: "none", removedBy: "nothing" },
  "sql-call": { userData: "none", removedBy: "nothing" },
  limit: { userData: "none", removedBy: "operator" },
  permit: { userData: "none", removedBy: "handler" },
  held: { userData: "none", removedBy: "handler" },
  worker: { userData: "none", removedBy: "lease" },
  full: { userData: "none", removedBy: "lease" },
  agent: { userData: "none", removedBy: "lease" },
  reclaimed: { userData: "none", removedBy: "lease" },
  lost: { userData: "none", removedBy: "beat" },
  node: { userData: "none", removedBy: "operator" },
  forgotten: { userData: "none", removedBy: "beat" },
  drain: { userData: "none", removedBy: "operator" },
  unreachable: { userData: "none", removedBy: "beat" },
  accepted: { userData: [{ fields: "CALL", idAt: 2 }], removedBy: "handler" },
  expected: { userData: "none", removedBy: "state" },
  away: { userData: "none", removedBy: "beat" },
  restart: { userData: [{ fields: "CALL", idAt: 2 }], removedBy: "handler" },
  signal: { userData: "none", removedBy: "handler" },
  queue: { userData: "none", removedBy: "nothing" },
  schedule: { userData: [{ fields: "SCHEDULE" }], removedBy: "operator" },
  expire: { userData: "none", removedBy: "beat" },
  failed: { userData: [{ fields: "TASK", idAt: 3 }], removedBy: "state" },
  tag: { userData: "none", removedBy: "cleanup" },
  "step-tag": { userData: "none", removedBy: "cleanup" },
  action: { userData: "none", removedBy: "cleanup" },
  cleanup: { userData: "none", removedBy: "cleanup" },
  retry: { userData: "none", removedBy: "beat" },
  paused: { userData: "none", removedBy: "beat" },
  expired: { userData: "none", removedBy: "beat" },
  stat: { userData: "none", removedBy: "beat" },
  finding: { userData: "none", removedBy: "operator" },
  blocked: { userData: "none", removedBy: "lease" },
  // compat(data): 0.5.0 may have left `deploy/older`, which nothing reads any more.
  deploy: { userData: "none", removedBy: "nothing" },
  beat: { userData: "none", removedBy: "handler" },
  request: { userData: [{ fields: "REQUEST" }], removedBy: "handler" },
  requested: { userData: "none", removedBy: "handler" },
  joined: { userData: "none", removedBy: "cleanup" },
  refused: { userData: [{ fields: "SPEC" }], removedBy: "beat" },
  erased: { userData: "none", removedBy: "lease", isSingle: true },
  chat: { userData: "none", removedBy: "lease" },
  probe: { userData: "none", removedBy: "lease" },
  selftest: { userData: "none", removedBy: "handler" },
} as const;

/** The name of a family. */
export type FamilyName = keyof typeof TABLE;

/** The families of one remover. A `Record` of these compiles only if it handles them all. */
export type RemovedBy<By extends Remover> = {
  [Name in FamilyName]: (typeof TABLE)[Name]["removedBy"] extends By ? Name : never;
}[FamilyName];

/** All families. A row that lacks a column does not compile here. */
export const FAMILIES: Readonly<Record<FamilyName, Family>> = TABLE;

const NAMES = Object.keys(TABLE) as FamilyName[];

/** How the keys of each family begin, such as `task/`. */
export const PREFIX = Object.fromEntries(
  NAMES.map((name) => [name, FAMILIES[name].isSingle ? name : `${name}/`]),
) as Readonly<Record<FamilyName, string>>;

const BY_PREFIX = new Map(NAMES.map((name) => [PREFIX[name], name]));

/** The family of a key; `undefined` if it is not one of etask's. */
export function familyOfKey(key: string): FamilyName | undefined {
  return BY_PREFIX.get(key.slice(0, key.indexOf("/") + 1) || key);
}

/** The families of one remover, in the order of the table. */
export function familiesRemovedBy<By extends Remover>(by: By): RemovedBy<By>[] {
  return NAMES.filter((name) => FAMILIES[name].removedBy === by) as RemovedBy<By>[];
}
