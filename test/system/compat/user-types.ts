/**
 * Finds the types that users build, implement or extend, in the declarations of a built release.
 *
 * These are the types of all parameters that can be reached from an export, and whatever such a
 * type contains or returns. The parameters of callbacks count too, because a user's test calls a
 * handler with a context of its own. A class with private fields does not: only etask can build it.
 *
 * Users also call the callbacks and read the options of such types, in wrappers and in tests. So a
 * function must not need more arguments, and a member must not get another kind of value.
 *
 * A type is known by its path from an export, so that internal names may change. In a path, `(0)`
 * is a first parameter, `()` a result, and `<0>` a type argument.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "@typescript/typescript6";

/** What a release asks of its users' code. */
export interface UserTypes {
  readonly exports: readonly string[];
  /** Every member of an abstract class. A new one may clash with a member of a user's subclass. */
  readonly inherited: readonly string[];
  /** The required members at each path. ` | ` separates the cases of unions and overloads. */
  readonly required: Readonly<Record<string, string>>;
  /** The fewest arguments with which the function at each path can be called. */
  readonly arity: Readonly<Record<string, number>>;
  /** The kinds of value, such as `boolean | undefined`, of each member that users set. */
  readonly kinds: Readonly<Record<string, string>>;
}

interface ReadOptions {
  /** The release to compare with. Paths start only at its exports, so that they match its own. */
  readonly like?: UserTypes;
  /** Changes the text of each declaration file. */
  readonly edit?: (text: string) => string;
}

/** Ends the paths into generic types that expand for ever. */
const DEPTH_MAX = 8;
const OR = " | ";

/** Reads the package in the folder `root`. */
export function readUserTypes(root: string, { like, edit }: ReadOptions = {}): UserTypes {
  const { checker, exported } = compile(root, edit);
  const roots = exported.filter(({ name }) => like?.exports.includes(name) ?? true);
  const names = new Map(roots.toReversed().map(({ symbol, name }) => [symbol, name]));
  const walk = new TypeWalk(checker, join(root, "dist"), names);
  const inherited: string[] = [];
  for (const [symbol, name] of names) {
    const isClassToExtend = isAbstract(symbol);
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    const value = checker.getTypeOfSymbol(symbol);
    if (symbol.flags & ts.SymbolFlags.Value) walk.visit(name, value, false);
    // Users also build options that reach a parameter only through a type such as `Omit`.
    const isBuilt = isClassToExtend || name.endsWith("Options");
    if (symbol.flags & ts.SymbolFlags.Type) walk.visit(name, type, isBuilt);
    if (!isClassToExtend) continue;
    const members = [...walk.membersOf(type), ...walk.membersOf(value)];
    inherited.push(...members.map((member) => `${name}.${nameOf(member)}`));
  }
  return {
    exports: exported.map(({ name }) => name).sort(),
    inherited: inherited.sort(),
    required: joined(walk.required),
    arity: Object.fromEntries([...walk.arity].sort()),
    kinds: joined(walk.kinds),
  };
}

function joined(byPath: ReadonlyMap<string, ReadonlySet<string>>): Record<string, string> {
  const entries = [...byPath].map(([path, cases]) => [path, [...cases].sort().join(OR)]);
  return Object.fromEntries(entries.sort());
}

/** The changes that can break code which was written for the release `before`. */
export function breakingChanges(before: UserTypes, now: UserTypes): string[] {
  const stricter = Object.entries(before.required).flatMap(([path, cases]) =>
    casesIn(cases).flatMap((members) => {
      const given = members.flatMap((member) => [member, member.replace(/=.*/, "")]);
      const lacking = casesIn(now.required[path] ?? "").map((each) => without(each, given));
      const [fewest = []] = lacking.sort((a, b) => a.length - b.length);
      return fewest.map((member) => `${path} now requires ${member}`);
    }),
  );
  const longer = Object.entries(now.arity)
    .filter(([path, count]) => count > (before.arity[path] ?? count))
    .map(([path, count]) => `${path} now requires argument ${count}`);
  const wider = Object.entries(before.kinds).flatMap(([path, kinds]) => {
    if (kinds.includes("unknown")) return [];
    const added = without(now.kinds[path]?.split(OR) ?? [], kinds.split(OR));
    return added.map((kind) => `${path} may now be of type ${kind}`);
  });
  return [
    ...without(before.exports, now.exports).map((name) => `${name} is no longer exported`),
    ...without(now.inherited, before.inherited).map((name) => `subclasses now inherit ${name}`),
    ...new Set(stricter),
    ...longer,
    ...wider,
  ];
}

function casesIn(text: string): string[][] {
  return text.split(OR).map((members) => members.split(" ").filter(Boolean));
}

function without(names: readonly string[], others: readonly string[]): string[] {
  return names.filter((name) => !others.includes(name));
}

/** The exports of all entry points of the package in `root`, and their type checker. */
export function compile(root: string, edit = (text: string) => text) {
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const entries = Object.entries<{ types?: { default?: string } }>(exports).flatMap(
    ([path, { types }]) => (types?.default ? [{ path, file: join(root, types.default) }] : []),
  );
  const lib = ["lib.es2023.d.ts", "lib.esnext.disposable.d.ts"];
  const options = { module: ts.ModuleKind.NodeNext, strict: true, types: [], lib };
  const host = ts.createCompilerHost(options);
  host.jsDocParsingMode = ts.JSDocParsingMode.ParseNone;
  host.readFile = (file) => {
    const text = ts.sys.readFile(file);
    return text && file.startsWith(join(root, "dist")) ? edit(text) : text;
  };
  const program = ts.createProgram({ rootNames: entries.map(({ file }) => file), options, host });
  const checker = program.getTypeChecker();
  const exported = entries.flatMap(({ path, file }) => {
    const entry = program.getSourceFile(file) as ts.SourceFile;
    const module = checker.getSymbolAtLocation(entry);
    return checker.getExportsOfModule(module as ts.Symbol).map((each) => ({
      entry,
      name: `${path}/${each.name}`.slice("./".length),
      symbol: each.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each,
    }));
  });
  return { checker, exported };
}

/** Whether a declaration has the comment into which the build turns the mark `@internal`. */
export function isInternal(node: ts.Node): boolean {
  const comment = node.getFullText().slice(0, node.getLeadingTriviaWidth());
  return comment.includes("@deprecated Internal.");
}

function isAbstract({ declarations = [] }: ts.Symbol): boolean {
  return declarations.some((each) => ts.getCombinedModifierFlags(each) & ts.ModifierFlags.Abstract);
}

/** The compiler appends a serial number to the name of a member whose key is a symbol. */
function nameOf(member: ts.Symbol): string {
  return member.name.replace(/^__@(\w+)@\d+$/, "[$1]");
}

const KINDS = Object.entries({
  unknown: ts.TypeFlags.Any | ts.TypeFlags.Unknown,
  string: ts.TypeFlags.StringLike,
  number: ts.TypeFlags.NumberLike,
  bigint: ts.TypeFlags.BigIntLike,
  boolean: ts.TypeFlags.BooleanLike,
  symbol: ts.TypeFlags.ESSymbolLike,
  null: ts.TypeFlags.Null,
  undefined: ts.TypeFlags.VoidLike,
});

/** All strings are one kind, because any release may add an error code or a reason. */
function kindsOf(checker: ts.TypeChecker, given: ts.Type): string[] {
  const type = given.flags & ts.TypeFlags.Instantiable ? given.getConstraint() : given;
  if (!type) return ["unknown"];
  if (type.flags & ts.TypeFlags.Never) return [];
  if (type.isUnion()) return type.types.flatMap((each) => kindsOf(checker, each));
  const parts = type.isIntersection() ? type.types : [type];
  const [primitive] = KINDS.find(([, flags]) => parts.some((part) => part.flags & flags)) ?? [];
  if (primitive) return [primitive];
  if (type.getCallSignatures().length > 0) return ["function"];
  return [checker.isArrayType(type) || checker.isTupleType(type) ? "array" : "object"];
}

function arityOf(checker: ts.TypeChecker, { parameters }: ts.Signature): number {
  const counts = parameters.map((parameter) => {
    const node = parameter.valueDeclaration as ts.ParameterDeclaration | undefined;
    if (!node?.dotDotDotToken) return node?.questionToken ? 0 : 1;
    const rest = checker.getTypeOfSymbol(parameter);
    return checker.isTupleType(rest) ? (rest as ts.TupleTypeReference).target.minLength : 0;
  });
  return counts.reduce((sum, count) => sum + count, 0);
}

class TypeWalk {
  readonly required = new Map<string, Set<string>>();
  readonly arity = new Map<string, number>();
  readonly kinds = new Map<string, Set<string>>();
  readonly #checker: ts.TypeChecker;
  readonly #dist: string;
  readonly #names: ReadonlyMap<ts.Symbol | undefined, string>;
  readonly #built = new Set<ts.Symbol>();

  constructor(checker: ts.TypeChecker, dist: string, names: ReadonlyMap<ts.Symbol, string>) {
    this.#checker = checker;
    this.#dist = dist;
    this.#names = names;
  }

  /** The members that etask declares, without private fields. */
  membersOf(type: ts.Type): ts.Symbol[] {
    return type.getProperties().filter((each) => !each.name.startsWith("#") && this.#isOurs(each));
  }

  /** Walks a type, and records its required members if users build it. */
  visit(path: string, given: ts.Type, isBuilt: boolean, above: readonly ts.Type[] = []): void {
    const bound = given.flags & ts.TypeFlags.Instantiable ? given.getConstraint() : given;
    const type = bound?.getNonNullableType();
    if (!type || above.includes(type) || above.length > DEPTH_MAX) return;
    const isRoot = above.length === 0;
    for (const one of type.isUnion() ? type.types : [type]) {
      if (!(one.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) continue;
      const isPrivate = one.getProperties().some(({ name }) => name.startsWith("#"));
      if (isBuilt) this.#record(path, one, isPrivate);
      this.#visitItems(path, one, isBuilt, [...above, type]);
      const symbols = [type.aliasSymbol, one.aliasSymbol, one.symbol];
      const exported = isRoot ? undefined : symbols.find((each) => this.#names.has(each));
      if (exported && isBuilt) this.#visitBuilt(exported);
      // An export has paths of its own. Any other class with private fields is internal.
      if (exported || (isPrivate && !isRoot)) continue;
      this.#visitMembers(path, one, isBuilt && !isPrivate, [...above, type]);
    }
  }

  #visitBuilt(symbol: ts.Symbol): void {
    if (this.#built.has(symbol)) return;
    this.#built.add(symbol);
    this.visit(`${this.#names.get(symbol)}`, this.#checker.getDeclaredTypeOfSymbol(symbol), true);
  }

  #visitItems(path: string, type: ts.Type, isBuilt: boolean, above: readonly ts.Type[]): void {
    const checker = this.#checker;
    const isGeneric = (type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference;
    const typeArguments = isGeneric ? checker.getTypeArguments(type as ts.TypeReference) : [];
    for (const [at, inner] of [...typeArguments, type.getStringIndexType()].entries()) {
      if (inner) this.visit(`${path}<${at}>`, inner, isBuilt, above);
    }
  }

  #visitMembers(path: string, type: ts.Type, isBuilt: boolean, above: readonly ts.Type[]): void {
    const checker = this.#checker;
    for (const member of this.membersOf(type)) {
      const memberPath = `${path}.${nameOf(member)}`;
      const value = checker.getTypeOfSymbol(member);
      if (isBuilt) this.#recordKinds(memberPath, value);
      this.visit(memberPath, value, isBuilt, above);
    }
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      if (!signature.declaration || !this.#isPublic(signature.declaration)) continue;
      const arity = arityOf(checker, signature);
      this.arity.set(path, Math.min(arity, this.arity.get(path) ?? arity));
      for (const [at, parameter] of signature.parameters.entries()) {
        this.visit(`${path}(${at})`, checker.getTypeOfSymbol(parameter), true, above);
      }
      this.visit(`${path}()`, signature.getReturnType(), isBuilt, above);
    }
  }

  #record(path: string, type: ts.Type, isPrivate: boolean): void {
    const members = this.membersOf(type).filter((each) => !isPrivate || isAbstract(each));
    if (members.length === 0) return;
    const required = members.filter(({ flags }) => !(flags & ts.SymbolFlags.Optional));
    const names = required.map((member) => {
      // Such a value tells the cases of a union apart.
      const value = this.#checker.getTypeOfSymbol(member);
      return value.isStringLiteral() ? `${nameOf(member)}=${value.value}` : nameOf(member);
    });
    const cases = this.required.get(path) ?? new Set();
    this.required.set(path, cases.add(names.sort().join(" ")));
  }

  #recordKinds(path: string, type: ts.Type): void {
    for (const kind of kindsOf(this.#checker, type)) {
      this.kinds.set(path, (this.kinds.get(path) ?? new Set<string>()).add(kind));
    }
  }

  #isOurs({ declarations = [] }: ts.Symbol): boolean {
    return declarations.some((each) => each.getSourceFile().fileName.startsWith(this.#dist));
  }

  /** Whether etask declares it for users. */
  #isPublic(node: ts.Node): boolean {
    return !isInternal(node) && node.getSourceFile().fileName.startsWith(this.#dist);
  }
}
