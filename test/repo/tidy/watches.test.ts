import ts from "@typescript/typescript6";
import { expect, test } from "vitest";
import { filesIn, textOf } from "./files.ts";
import { lineOf, nodesIn } from "./sources.ts";

/** The stores with their wrappers, the helpers, and those who need every single change. */
const HOMES = [
  "src/store/",
  "src/task/codec/decoding-store.ts",
  "src/coordination/",
  "src/backend/watch-task.ts",
  "src/beat/cleaner.ts",
  "src/worker/take/rare-ranges.ts",
  "src/worker/take/find-queues.ts",
  "src/worker/take/limits/subqueue-follower.ts",
  "src/worker/take/shard-follower.ts",
];

const ADVICE = "Use untilKeys, SharedWatch, follow or untilGone of src/coordination/.";

/** Of the methods named `watch`, only that of a store takes two arguments. */
function watchesStore(node: ts.Node): boolean {
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return false;
  return node.expression.name.text === "watch" && node.arguments.length === 2;
}

test("tidy: only stores, coordination/ and the listed followers call store.watch", () => {
  const calls = filesIn("src", /(?<!\.test)\.ts$/).flatMap((path) => {
    const text = textOf(path);
    if (!text.includes(".watch(")) return [];
    const tree = ts.createSourceFile(path, text, ts.ScriptTarget.Latest);
    return nodesIn(tree)
      .filter(watchesStore)
      .map((node) => `${path}:${lineOf(tree, node)}`);
  });
  const strays = calls.filter((call) => !HOMES.some((home) => call.startsWith(home)));
  expect(strays, ADVICE).toEqual([]);
  expect(HOMES.filter((home) => !calls.some((call) => call.startsWith(home)))).toEqual([]);
});
