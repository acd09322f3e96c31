/** The second version of a random workflow. */
import type { Chance } from "../engine/chance.ts";
import { Author, type Block, type Statement, WORK_KINDS } from "./program.ts";

/** The old code, or the new one. */
export type Version = 0 | 1;

/** A type of workflow with both of its versions. */
export interface Versioned {
  readonly name: string;
  readonly versions: readonly [Block, Block];
  /** The number of edits between them. */
  readonly changes: number;
}

/** Returns what replaces a statement. */
type Edit = (old: Statement, author: Author) => Block;

const add: Edit = (old, author) => [author.work(), old];
const addSleep: Edit = (old, author) => [author.sleep(), old];
const remove: Edit = () => [];
const addThrow: Edit = (old) => [{ is: "throw" }, old];
const addReturn: Edit = (old) => [{ is: "return" }, old];

const rename: Edit = (old, author) => [
  "ms" in old ? { ...old, name: author.name(`${old.name}-`) } : old,
];

const changeKind: Edit = (old, { chance }) => [
  "effect" in old ? { ...old, is: chance.pick(WORK_KINDS.filter((is) => is !== old.is)) } : old,
];

const addCaughtThrow: Edit = (old, author) => [
  { is: "try", body: addThrow(old, author), refund: author.work(), rethrows: true },
];

const replaceAfterSleep: Edit = (old, author) => [author.sleep(), ...rename(old, author)];

const EDITS_IN_BRANCHES = [add, addSleep, remove, rename, rename, replaceAfterSleep, changeKind];
const EDITS = [...EDITS_IN_BRANCHES, addThrow, addCaughtThrow, addReturn];
const EDITS_OF_WAITS = [remove, remove, rename, add, addSleep, addReturn];

/** Makes a workflow and changes it up to three times. */
export function versionedOf(name: string, chance: Chance): Versioned {
  const author = new Author(chance);
  const first = author.handler();
  return edited(name, first, chance.pick([1, 1, 1, 2, 3]), author);
}

/** A workflow whose second version has this many edits. */
export function edited(name: string, first: Block, changes: number, author: Author): Versioned {
  let second = first;
  for (let count = 0; count < changes; count += 1) second = changed(second, author, EDITS);
  return { name, versions: [first, second], changes };
}

/** Changes a sleep or wait outside of branches, or what comes directly before it. */
export function withEditedWait(block: Block, author: Author): Block {
  const old = author.chance.pick(block.filter(({ is }) => is === "sleep"));
  return block.toSpliced(block.indexOf(old), 1, ...replacementOf(old, author, EDITS_OF_WAITS));
}

function changed(block: Block, author: Author, edits: readonly Edit[]): Block {
  const { chance } = author;
  // Early positions are likelier, because more workflows have passed them.
  const at = Math.min(chance.below(block.length), chance.below(block.length + 2));
  const old = block[at];
  if (!old) return [author.work()];
  if (block.length > 1 && chance.happens(0.12)) {
    const to = (at + 1 + chance.below(block.length - 1)) % block.length;
    return block.toSpliced(at, 1).toSpliced(to, 0, old);
  }
  return block.toSpliced(at, 1, ...replacementOf(old, author, edits));
}

function replacementOf(old: Statement, author: Author, edits: readonly Edit[]): Block {
  const { chance } = author;
  if (old.is === "try") return [{ ...old, body: changed(old.body, author, edits) }];
  if (old.is === "all" && chance.happens(0.8)) {
    const at = chance.below(old.branches.length);
    const branch = changed(old.branches[at] as Block, author, EDITS_IN_BRANCHES);
    return [{ ...old, branches: old.branches.with(at, branch) }];
  }
  const fresh = chance.pick(edits)(old, author);
  if (chance.happens(0.6)) return fresh;
  return [{ is: "since", name: author.name("since"), fresh, old: [old] }];
}
