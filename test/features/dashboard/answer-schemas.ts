/** Derives the JSON Schema of each operation's answer from the return type of its `run`. */
import { join } from "node:path";
import ts from "@typescript/typescript6";
import { ROOT, textOf } from "../../repo/tidy/files.ts";
import { nodesIn } from "../../repo/tidy/sources.ts";

const TABLES = ["table", "method-operations"].map((name) =>
  join(ROOT, `src/app/operations/${name}.ts`),
);
const LINE_LENGTH_MAX = 100;
const ANYTHING = ts.TypeFlags.Unknown | ts.TypeFlags.Any;
const ABSENT = ts.TypeFlags.Undefined;

/** The source of `src/dashboard/generated/answers.ts`. */
export function answersModule(): string {
  const { compilerOptions } = JSON.parse(textOf("tsconfig.json"));
  const { options } = ts.convertCompilerOptionsFromJson(compilerOptions, ROOT);
  const program = ts.createProgram(TABLES, options);
  const checker = program.getTypeChecker();
  const schemas = new Schemas(checker);
  const answers: Record<string, object> = {};
  for (const node of TABLES.flatMap((path) =>
    nodesIn(program.getSourceFile(path) as ts.SourceFile),
  )) {
    if (!ts.isPropertyAssignment(node) || node.name.getText() !== "run") continue;
    const entry = ts.findAncestor(node.parent, ts.isPropertyAssignment);
    const [run] = checker.getTypeAtLocation(node.initializer).getCallSignatures();
    const answer = run && checker.getAwaitedType(run.getReturnType());
    if (!entry || !answer || answer.flags & ANYTHING) {
      throw new Error(`Give a return type to ${node.getText()}`);
    }
    answers[JSON.parse(entry.name.getText())] = schemas.of(answer);
  }
  return `// Generated from the types of the operations by \`npx vitest run openapi.long -u\`. Do not edit.

/** The JSON Schema of each operation's answer. */
export const ANSWER_SCHEMAS: Readonly<Record<string, object>> = ${printed(answers)};

/** The schemas that the answers refer to. */
export const NAMED_SCHEMAS: Readonly<Record<string, object>> = ${printed(schemas.named)};
`;
}

/** Describes what `JSON.stringify` makes of types, and collects those that have a name. */
class Schemas {
  readonly named: Record<string, object> = {};
  readonly #types = new Map<string, ts.Type>();
  readonly #checker: ts.TypeChecker;

  constructor(checker: ts.TypeChecker) {
    this.#checker = checker;
  }

  of(type: ts.Type): object {
    const { flags } = type;
    if (flags & ANYTHING) return {};
    // The table types its arguments as `never`. Those that an answer repeats are names and ids.
    if (flags & ts.TypeFlags.Never) return { type: "string" };
    if (flags & ts.TypeFlags.Null) return { type: "null" };
    if (flags & ts.TypeFlags.BooleanLike) return { type: "boolean" };
    if (flags & ts.TypeFlags.NumberLike) return { type: "number", format: "double" };
    if (type.isStringLiteral()) return { type: "string", enum: [type.value] };
    if (flags & ts.TypeFlags.StringLike) return { type: "string" };
    if (type.isUnion()) return this.#union(type);
    if (type.symbol?.name === "Date") return { type: "string", format: "date-time" };
    if (this.#checker.isArrayLikeType(type)) {
      return { type: "array", items: this.of(type.getNumberIndexType() as ts.Type) };
    }
    if (!(flags & ts.TypeFlags.StructuredType) || type.getCallSignatures().length > 0) {
      throw new Error(`An answer has the type ${this.#checker.typeToString(type)}: not JSON.`);
    }
    const name = this.#checker.typeToString(type).replace(/<unknown(, unknown)*>$/, "");
    return /^\w+$/.test(name) ? this.#reference(name, type) : this.#object(type);
  }

  /** Sorted, because the compiler's order depends on what it has seen before. */
  #union({ types }: ts.UnionType): object {
    const present = types.filter(({ flags }) => !(flags & ABSENT));
    const texts = present.filter((each) => each.isStringLiteral()).map(({ value }) => value);
    const all = present.filter((each) => !each.isStringLiteral()).map((each) => this.of(each));
    if (texts.length > 0) all.push({ type: "string", enum: texts.sort() });
    const distinct = new Set(all.map((each) => JSON.stringify(each)));
    const anyOf = [...distinct].sort().map((each) => JSON.parse(each));
    return anyOf.length === 1 ? anyOf[0] : { anyOf };
  }

  #reference(name: string, type: ts.Type): object {
    if (!this.#types.has(name)) {
      this.#types.set(name, type);
      this.named[name] = this.#object(type);
    }
    if (this.#types.get(name) !== type) throw new Error(`Two types are named ${name}.`);
    return { $ref: `#/components/schemas/${name}` };
  }

  #object(type: ts.Type): object {
    const values = type.getStringIndexType();
    if (values) return { type: "object", additionalProperties: this.of(values) };
    const properties: Record<string, object> = {};
    const required: string[] = [];
    for (const property of type.getProperties()) {
      const value = this.#checker.getTypeOfSymbol(property);
      const isSymbol = property.name.startsWith("__@");
      if (isSymbol || value.flags & ABSENT) continue;
      const schema = this.of(value);
      const isInt64 = Object(schema).type === "number" && isRevision(property);
      properties[property.name] = isInt64 ? { type: "integer", format: "int64" } : schema;
      const members = value.isUnion() ? value.types : [value];
      if (!members.some(({ flags }) => flags & (ABSENT | ANYTHING))) required.push(property.name);
    }
    return { type: "object", properties, ...(required.length > 0 && { required }) };
  }
}

/** The compiler resolves the alias `Revision` to `number`, so this reads the declaration. */
function isRevision({ name, declarations = [] }: ts.Symbol): boolean {
  const isDeclared = declarations.some((each) => /: Revision\b/.test(each.getText()));
  return isDeclared || /(revision|fence)$/i.test(name);
}

/** JSON in which a value takes one line if it fits. */
function printed(value: unknown, indent = "", label = ""): string {
  const line = indent + label + JSON.stringify(value);
  if (line.length < LINE_LENGTH_MAX || typeof value !== "object") return line;
  const isList = Array.isArray(value);
  const members = Object.entries(value as object).map(([name, member]) =>
    printed(member, `${indent}  `, isList ? "" : `"${name}": `),
  );
  const [open, close] = isList ? "[]" : "{}";
  return `${indent}${label}${open}\n${members.join(",\n")}\n${indent}${close}`;
}
