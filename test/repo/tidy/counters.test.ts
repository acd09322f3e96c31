import ts from "@typescript/typescript6";
import { expect, test } from "vitest";
import { filesIn, textOf } from "./files.ts";
import { lineOf, nodesIn } from "./sources.ts";

const HOMES = ["src/task/records/current.ts", "src/task/records/next-counts.ts"];

/** For each counter, the other things that have a member of its name: races, sessions, views. */
const NAMESAKES: Readonly<Record<string, RegExp>> = {
  lost: /^(\S*[sS]ession|race|raceIn\(.*|cursor|this(\.#cursor)?|hold|each|\S*workers|step|PREFIX)$/,
  spent: /^ledger$/,
  unbegun: /^(outcome|decided|given)$/,
  snoozed: /^task$/,
  slept: /^$/,
};

/** Sources and types from which a counter must not be destructured. */
const COUNTS =
  /\b(state|current|last|end|counts|ready|Counts|StateRecord|ReadyRecord|suspect|currentState|countsOf)\b/;

const DEFAULTS = /\bsteps [!=]== 1\b|[{,] (generation|round) = 1\b|\b(generation|round) \?\? 1\b/;

function readsCounter(node: ts.Node, tree: ts.SourceFile): boolean {
  if (ts.isPropertyAccessExpression(node)) {
    const name = node.name.text;
    return Object.hasOwn(NAMESAKES, name) && !NAMESAKES[name]?.test(node.expression.getText(tree));
  }
  if (!ts.isVariableDeclaration(node) && !ts.isParameter(node)) return false;
  if (!ts.isObjectBindingPattern(node.name)) return false;
  const names = node.name.elements.map((each) => (each.propertyName ?? each.name).getText(tree));
  // A call is judged by the function's name, whatever its arguments are.
  const source = (node.type ?? node.initializer)?.getText(tree).split("(")[0] ?? "";
  return names.some((name) => Object.hasOwn(NAMESAKES, name)) && COUNTS.test(source);
}

function findingsIn(path: string, text: string): string[] {
  const lines = text.split("\n").flatMap((line, index) => (DEFAULTS.test(line) ? [index + 1] : []));
  if (/[.{,]\s*(lost|spent|unbegun|snoozed|slept)\b/.test(text)) {
    const tree = ts.createSourceFile(path, text, ts.ScriptTarget.Latest);
    const reads = nodesIn(tree).filter((node) => readsCounter(node, tree));
    lines.push(...reads.map((node) => lineOf(tree, node)));
  }
  return lines.map((line) => `${path}:${line}`);
}

test("tidy: only current.ts and next-counts.ts read the counters of a task's state", () => {
  const paths = filesIn("src", /(?<!\.test)\.ts$/).filter((path) => !HOMES.includes(path));
  const findings = paths.flatMap((path) => findingsIn(path, textOf(path)));
  expect(findings, `Ask a function of ${HOMES.join(" or ")}.`).toEqual([]);
});

test.each([
  "attempt.state.lost ?? 0;",
  "const { spent = 0 } = task.state;",
  "function f({ slept }: Counts) {}",
  "state?.steps === 1;",
  "const { generation = 1 } = record;",
])("tidy: the rule about counters finds %s", (code) => {
  expect(findingsIn("a.ts", code)).toEqual(["a.ts:1"]);
});
