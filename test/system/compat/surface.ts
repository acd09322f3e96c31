/**
 * `surface.ts FOLDER` prints, one per line, the names that users of a built release can rely on:
 * exports with their members and options, commands with their flags, routes with their fields, and
 * error codes.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import ts from "@typescript/typescript6";
import type { Command } from "commander";

const [, , root = "."] = process.argv;
const load = (path: string) => import(pathToFileURL(join(root, "src", path)).href);

function* exported(): Generator<string> {
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const entries = Object.entries<{ types?: { default?: string } }>(exports).flatMap(
    ([path, { types }]) => (types?.default ? [{ path, file: join(root, types.default) }] : []),
  );
  const files = entries.map(({ file }) => file);
  const program = ts.createProgram(files, {
    module: ts.ModuleKind.NodeNext,
    strict: true,
    types: [],
  });
  const checker = program.getTypeChecker();
  for (const { path, file } of entries) {
    const module = checker.getSymbolAtLocation(program.getSourceFile(file) as ts.SourceFile);
    for (const each of checker.getExportsOfModule(module as ts.Symbol)) {
      const symbol = each.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each;
      const name = `etask${path.slice(1)} ${each.name}`;
      if (symbol.flags & ts.SymbolFlags.Value)
        yield* namesIn(checker, `value ${name}`, checker.getTypeOfSymbol(symbol), 2);
      if (symbol.flags & ts.SymbolFlags.Type)
        yield* namesIn(checker, `type ${name}`, checker.getDeclaredTypeOfSymbol(symbol), 3);
    }
  }
}

/** A name, and below it the literals, members and arguments of its type. */
function* namesIn(
  checker: ts.TypeChecker,
  name: string,
  type: ts.Type,
  depth: number,
): Generator<string> {
  yield name;
  for (const one of type.isUnion() ? type.types : [type]) {
    if (one.isStringLiteral()) yield `${name} "${one.value}"`;
    if (depth === 0) continue;
    for (const member of one.getProperties().filter(isOurs))
      yield* namesIn(checker, `${name}.${member.name}`, checker.getTypeOfSymbol(member), depth - 1);
    for (const signature of one.getCallSignatures())
      for (const [at, argument] of signature.parameters.entries())
        yield* namesIn(checker, `${name}(${at})`, checker.getTypeOfSymbol(argument), depth - 1);
  }
}

/** Leaves out the members of JavaScript's own types, and those that users cannot name. */
function isOurs({ name, declarations = [] }: ts.Symbol): boolean {
  const files = declarations.map((each) => each.getSourceFile().fileName);
  return !/^(#|__)/.test(name) && files.some((file) => file.startsWith(join(root, "dist")));
}

/** A command also accepts the options of those above it. */
function optionsOf({ options, parent }: Command): Command["options"] {
  return parent ? [...options, ...optionsOf(parent)] : options;
}

function* commands(command: Command, name: string): Generator<string> {
  yield name;
  for (const alias of command.aliases()) yield `${name} (${alias})`;
  for (const at of command.registeredArguments.keys()) yield `${name} <${at}>`;
  for (const { long, short, argChoices = [] } of optionsOf(command)) {
    for (const flag of [long, short]) if (flag) yield `${name} ${flag}`;
    for (const choice of argChoices) yield `${name} ${long} ${choice}`;
  }
  for (const below of command.commands) yield* commands(below, `${name} ${below.name()}`);
}

/** The fields and the values of enumerations anywhere in a part of the OpenAPI document. */
function* fields(schema: unknown, name: string): Generator<string> {
  if (typeof schema !== "object" || schema === null) return;
  const { properties = {}, enum: values = [], ...rest } = schema as Record<string, object>;
  for (const value of Object.values(values)) yield `${name} "${value}"`;
  for (const [field, inner] of Object.entries(properties)) {
    yield `${name}.${field}`;
    yield* fields(inner, `${name}.${field}`);
  }
  for (const inner of Object.values(rest)) yield* fields(inner, name);
}

const { paths, components } = (await load("dashboard/openapi.ts")).openApiDocument();
const { createProgram } = await load("cli/program.ts");
const { ERROR_CODES } = await load("base/errors.ts");
const routes = Object.entries({ ...paths, ...components.schemas });
const names = new Set([
  ...exported(),
  ...commands(createProgram({ output: {}, env: {} }), "command etask"),
  ...routes.flatMap(([path, schema]) => [`http ${path}`, ...fields(schema, `http ${path}`)]),
  ...ERROR_CODES.map((code: string) => `error ${code}`),
]);
console.log([...names].join("\n"));
