/** `npx vitest run docs/keyspace -u` writes the tables of keyspace.md from the key families. */
import { join } from "node:path";
import { expect, test } from "vitest";
import {
  FAMILIES,
  type FamilyName,
  familiesRemovedBy,
  familyOfKey,
  PREFIX,
  type Remover,
} from "../../../src/task/keys/families.ts";
import { SHAPES, type UserShape } from "../../../src/task/keys/user-shapes.ts";
import { ROOT, textOf } from "../tidy/files.ts";
import { regenerated } from "./reference-tables.ts";

const PAGE = "contributing/keyspace.md";
const NAMES = Object.keys(FAMILIES) as FamilyName[];

const REMOVERS: Record<Remover, string> = {
  task: "the commit that removes their task",
  state: "the commit that changes their task's state, or removes the task",
  tree: "`removeTree`, before their task",
  mark: "`removeTree`, at the latest",
  cleanup: "an entry under `cleanup/`, after their task",
  handler: "the process that handles them, once it has done so",
  beat: "the Beat, once they are too old or no longer true",
  lease: "the end of their lease",
  operator: "a call or command for this purpose",
  nothing: "nothing; they are overwritten",
};

const code = (texts: readonly string[]) => texts.map((text) => `\`${text}\``).join(", ");

function table(head: readonly string[], rows: readonly string[]): string {
  return [`| ${head.join(" | ")} |`, `|${"---|".repeat(head.length)}`, ...rows].join("\n");
}

function pathsOf(shape: UserShape): string[] {
  return Object.entries(shape).flatMap(([name, kind]) =>
    typeof kind === "string" ? [name] : pathsOf(kind).map((path) => `${name}.${path}`),
  );
}

function userDataRows(name: FamilyName): string[] {
  const { userData } = FAMILIES[name];
  return (userData === "none" ? [] : userData).map(({ part, fields }, index) => {
    const keys = code([part ? `${PREFIX[name]}{id}#${part}` : PREFIX[name]]);
    return `| ${!part && index > 0 ? "the rest of " : ""}${keys} | ${code(pathsOf(SHAPES[fields]))} |`;
  });
}

/** The rows that describe keys are written by hand in the page, so that no user loads them. */
function describedKeys(page: string) {
  const [, text = ""] = /<!-- generated: keys -->([\s\S]*?)<!-- end -->/.exec(page) ?? [];
  return [...text.matchAll(/^\| (`.*?) \|.*$/gm)].map(([row, cell = ""]) => {
    const keys = [...cell.matchAll(/`([^`…][^`]*)`/g)].map(([, key = ""]) => key);
    return { row, first: familyOfKey(keys[0] ?? ""), families: keys.map(familyOfKey) };
  });
}

test("keyspace.md describes every family, and no other key", () => {
  const rows = describedKeys(textOf(PAGE));
  expect(rows.filter(({ first }) => !first).map(({ row }) => row)).toEqual([]);
  const described = new Set(rows.flatMap(({ families }) => families));
  expect(NAMES.filter((name) => !described.has(name))).toEqual([]);
});

test("keyspace.md is up to date", async () => {
  const page = textOf(PAGE);
  const rows = describedKeys(page);
  const tables: Record<string, string> = {
    keys: table(
      ["key", "value", "written"],
      [...NAMES, undefined].flatMap((name) =>
        rows.filter(({ first }) => first === name).map(({ row }) => row),
      ),
    ),
    "user data": table(["keys", "fields"], NAMES.flatMap(userDataRows)),
    removers: table(
      ["families", "removed by"],
      Object.entries(REMOVERS).map(
        ([by, text]) => `| ${code(familiesRemovedBy(by as Remover))} | ${text} |`,
      ),
    ),
  };
  const fresh = regenerated(page, (name) => tables[name] ?? "");
  await expect(fresh).toMatchFileSnapshot(join(ROOT, PAGE));
});
