/**
 * Finds the types that a public signature mentions, and that users cannot name.
 *
 * With `"declaration": true`, the compiler writes down the type of whatever a user exports. It may
 * import only the entry points of package.json, and only those that the user's program has loaded.
 *
 * Three kinds of mention need no export, because the compiler never writes them: a base type, whose
 * members count instead; an alias that is private to its file, which is replaced by its definition;
 * and whatever a member with the mark `@internal` mentions.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "@typescript/typescript6";

const NAMED = ts.SymbolFlags.Class | ts.SymbolFlags.Interface | ts.SymbolFlags.TypeAlias;

/** Reads the built package in `root`. `edit` changes the text of each declaration file. */
export function unnameableTypes(root: string, edit?: (text: string) => string): string[] {
  const { checker, exported } = compile(root, edit);
  const dist = join(root, "dist");
  return [...new Set(exported.map(({ entry }) => entry))].flatMap((entry) => {
    const loaded = filesLoadedBy(checker, entry);
    const nameable = exported.filter((each) => loaded.has(each.entry));
    const walk = new MentionWalk(checker, dist, new Set(nameable.map(({ symbol }) => symbol)));
    for (const { symbol, name } of exported.filter((each) => each.entry === entry)) {
      walk.visitDeclarations(symbol, name);
    }
    return walk.missing;
  });
}

function filesLoadedBy(checker: ts.TypeChecker, entry: ts.SourceFile): Set<ts.SourceFile> {
  const files = new Set([entry]);
  for (const { statements } of files) {
    for (const statement of statements) {
      if (!ts.isImportDeclaration(statement) && !ts.isExportDeclaration(statement)) continue;
      const { moduleSpecifier } = statement;
      const file =
        moduleSpecifier && checker.getSymbolAtLocation(moduleSpecifier)?.valueDeclaration;
      if (file && ts.isSourceFile(file)) files.add(file);
    }
  }
  return files;
}

class MentionWalk {
  /** Each with the path by which an export leads to it, as in `App > Tasks > Arrived`. */
  readonly missing: string[] = [];
  readonly #checker: ts.TypeChecker;
  readonly #dist: string;
  readonly #nameable: ReadonlySet<ts.Symbol>;
  readonly #seen = new Set<ts.Symbol>();

  constructor(checker: ts.TypeChecker, dist: string, nameable: ReadonlySet<ts.Symbol>) {
    this.#checker = checker;
    this.#dist = dist;
    this.#nameable = nameable;
  }

  visitDeclarations(symbol: ts.Symbol, path: string): void {
    for (const declaration of symbol.declarations ?? []) this.#visitNode(declaration, path);
  }

  #visitNode(node: ts.Node, path: string): void {
    if (isInternal(node) || !this.#isOurs(node)) return;
    if (ts.isHeritageClause(node)) {
      if (node.token === ts.SyntaxKind.ExtendsKeyword) this.#visitMembers(node.parent, path);
      return;
    }
    const name = mentionedIn(node);
    if (name) this.#mention(this.#checker.getSymbolAtLocation(name), path);
    ts.forEachChild(node, (child) => this.#visitNode(child, path));
  }

  /** The type of an inherited member may be computed, so that its declaration does not show it. */
  #visitMembers(owner: ts.Node, path: string): void {
    for (const member of this.#checker.getTypeAtLocation(owner).getProperties()) {
      if (member.declarations?.some(isInternal)) continue;
      this.visitDeclarations(member, path);
      this.#visitType(this.#checker.getTypeOfSymbol(member), path);
    }
  }

  #visitType(type: ts.Type, path: string): void {
    this.#mention(type.aliasSymbol ?? type.symbol, path);
    if (type.aliasSymbol) return;
    const cases = type.isUnionOrIntersection() ? type.types : [];
    const { typeArguments = [] } = type as ts.TypeReference;
    for (const inner of [...cases, ...typeArguments]) this.#visitType(inner, path);
  }

  #mention(given: ts.Symbol | undefined, path: string): void {
    const isImport = given && given.flags & ts.SymbolFlags.Alias;
    const symbol = isImport ? this.#checker.getAliasedSymbol(given) : given;
    const [declaration] = symbol?.declarations ?? [];
    if (!symbol || !declaration || !(symbol.flags & NAMED) || !this.#isOurs(declaration)) return;
    if (this.#nameable.has(symbol) || this.#seen.has(symbol)) return;
    this.#seen.add(symbol);
    const inner = `${path} > ${symbol.name}`;
    if (!isPrivateAlias(declaration)) this.missing.push(inner);
    this.visitDeclarations(symbol, inner);
  }

  #isOurs(node: ts.Node): boolean {
    return node.getSourceFile().fileName.startsWith(this.#dist);
  }
}

function mentionedIn(node: ts.Node): ts.Node | undefined {
  if (ts.isTypeReferenceNode(node)) return node.typeName;
  return ts.isImportTypeNode(node) ? node.qualifier : undefined;
}

function isPrivateAlias(declaration: ts.Declaration): boolean {
  const isExported = ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Export;
  return ts.isTypeAliasDeclaration(declaration) && !isExported;
}

/** The exports of all entry points of the package in `root`, and their type checker. */
function compile(root: string, edit = (text: string) => text) {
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
function isInternal(node: ts.Node): boolean {
  const comment = node.getFullText().slice(0, node.getLeadingTriviaWidth());
  return comment.includes("@deprecated Internal.");
}
