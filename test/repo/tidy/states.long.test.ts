import { join, relative } from "node:path";
import ts from "@typescript/typescript6";
import { expect, test } from "vitest";
import { ROOT } from "./files.ts";
import { lineOf, nodesIn, readSources } from "./sources.ts";

const HOME = "src/task/records/next-state.ts";

test("tidy: only the constructors make or copy a task's state", () => {
  const paths = readSources("src")
    .filter((source) => !source.test && source.path !== HOME)
    .map(({ path }) => join(ROOT, path));
  const { config } = ts.readConfigFile(join(ROOT, "tsconfig.json"), ts.sys.readFile);
  const { options } = ts.parseJsonConfigFileContent(config, ts.sys, ROOT);
  const program = ts.createProgram(paths, options);
  const checker = program.getTypeChecker();
  const isState = (type: ts.Type | undefined) =>
    type !== undefined &&
    (type.isUnion() ? type.types : [type]).some((member) =>
      ["state", "attempt", "at", "adopted"].every((field) => member.getProperty(field)),
    );
  const makesState = (node: ts.Node): boolean => {
    if (ts.isObjectLiteralExpression(node)) {
      const fields = node.properties.map(({ name }) => name?.getText());
      return fields.includes("state") && fields.includes("at") && fields.includes("attempt");
    }
    return copiedBy(node).some((source) => isState(checker.getTypeAtLocation(source)));
  };
  const findings = paths.flatMap((path) => {
    const tree = program.getSourceFile(path) as ts.SourceFile;
    const locations = nodesIn(tree).filter(makesState);
    return locations.map((node) => `${relative(ROOT, path)}:${lineOf(tree, node)}: use ${HOME}`);
  });
  expect(findings).toEqual([]);
});

/** What a spread, a rest element or `Object.assign` copies or changes. */
function copiedBy(node: ts.Node): readonly ts.Node[] {
  if (ts.isSpreadAssignment(node)) return [node.expression];
  if (ts.isObjectBindingPattern(node)) return node.elements.at(-1)?.dotDotDotToken ? [node] : [];
  const assigns = ts.isCallExpression(node) && node.expression.getText() === "Object.assign";
  return assigns ? node.arguments : [];
}
