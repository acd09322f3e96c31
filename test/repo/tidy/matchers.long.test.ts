import ts from "@typescript/typescript6";
import { expect, test } from "vitest";
import { lineOf, nodesIn, readSources } from "./sources.ts";

test("tidy: a text is compared with a pattern by a matcher that does so", () => {
  // `toMatchObject` and `toEqual` take any text for equal to a regular expression.
  const findings = readSources("src", "test", "sim", "chaos", "soak").flatMap((source) =>
    nodesIn(source.tree)
      .filter((node) => node.kind === ts.SyntaxKind.RegularExpressionLiteral && isExpected(node))
      .map(
        (node) =>
          `${source.path}:${lineOf(source.tree, node)}: write expect.stringMatching(${node.getText()})`,
      ),
  );
  expect(findings).toEqual([]);
});

const BY_MEMBERS = ["toMatchObject", "toEqual", "toStrictEqual", "objectContaining"];

/** Whether an object or a list is expected in which this stands as it is. */
function isExpected({ parent }: ts.Node): boolean {
  if (ts.isCallExpression(parent)) {
    const { expression } = parent;
    return ts.isPropertyAccessExpression(expression) && BY_MEMBERS.includes(expression.name.text);
  }
  const holds = ts.isObjectLiteralExpression(parent) || ts.isArrayLiteralExpression(parent);
  return (holds || ts.isPropertyAssignment(parent)) && isExpected(parent);
}
