/**
 * Finds the optional fields of everything that a program gives to etask, on all entry points.
 *
 * It follows the types as they are written, so it also sees into conditional and generic ones. A
 * parameter of a public function is given. A parameter of a given function is received again.
 */
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import ts from "@typescript/typescript6";
import { sourceOf } from "../../../scripts/build.mjs";
import { ROOT } from "../../../scripts/setup.mjs";

const SOURCES = join(ROOT, "src");

/** An optional field, or a mapped type that makes fields optional. */
export interface GivenField {
  /** As in `TaskOptions.queue`. */
  readonly name: string;
  readonly file: string;
  readonly takesUndefined: boolean;
}

/** `noOptions` names the types that a program may pass, but that are no options. */
export function givenFields(noOptions: readonly string[]): GivenField[] {
  const { exports } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  const rootNames = Object.values<{ default?: string }>(exports).flatMap(({ default: built }) =>
    built ? join(SOURCES, sourceOf(built.slice("./dist/".length)).replace(/js$/, "ts")) : [],
  );
  const options = { module: ts.ModuleKind.NodeNext, strict: true, types: [] };
  const program = ts.createProgram({ rootNames, options });
  const checker = program.getTypeChecker();
  const walk = new GivenWalk(checker, noOptions);
  for (const entry of rootNames) {
    const module = checker.getSymbolAtLocation(program.getSourceFile(entry) as ts.SourceFile);
    for (const each of checker.getExportsOfModule(module as ts.Symbol)) {
      if (originalOf(each, checker).flags & ts.SymbolFlags.Value) walk.follow(each, false);
    }
  }
  return walk.fields;
}

class GivenWalk {
  readonly fields: GivenField[] = [];
  readonly #checker: ts.TypeChecker;
  readonly #noOptions: readonly string[];
  readonly #given = new Set<ts.Node>();
  readonly #received = new Set<ts.Node>();

  constructor(checker: ts.TypeChecker, noOptions: readonly string[]) {
    this.#checker = checker;
    this.#noOptions = noOptions;
  }

  follow(named: ts.Symbol | undefined, isGiven: boolean): void {
    if (!named) return;
    const symbol = originalOf(named, this.#checker);
    const isData = !(symbol.flags & ts.SymbolFlags.Class) && !this.#noOptions.includes(symbol.name);
    for (const declaration of symbol.declarations ?? []) {
      this.#visit(declaration, isGiven && isData);
    }
  }

  #visit(node: ts.Node, isGiven: boolean): void {
    const seen = isGiven ? this.#given : this.#received;
    if (seen.has(node) || !node.getSourceFile().fileName.startsWith(SOURCES)) return;
    if (isHidden(node)) return;
    seen.add(node);
    if (isGiven) this.#note(node);
    const mentioned = mentionedIn(node);
    if (mentioned) this.follow(this.#checker.getSymbolAtLocation(mentioned), isGiven);
    for (const part of this.#partsOf(node)) {
      this.#visit(part, ts.isParameter(part) ? !isGiven : isGiven);
    }
  }

  /** The parts of a declaration or a type that describe its values. */
  #partsOf(node: ts.Node): readonly ts.Node[] {
    if (ts.isFunctionLike(node)) return [...node.parameters, ...(node.type ? [node.type] : [])];
    if (ts.isConditionalTypeNode(node)) return [node.trueType, node.falseType];
    if (ts.isTypeOperatorNode(node) && node.operator === ts.SyntaxKind.KeyOfKeyword) return [];
    // The client's table of views has pairs of a query and an answer.
    if (ts.isNamedTupleMember(node) && node.name.text === "answer") return [];
    if (!ts.isIndexedAccessTypeNode(node)) return childrenOf(node);
    const index = this.#checker.getTypeFromTypeNode(node.indexType);
    if (!index.isStringLiteral()) return childrenOf(node);
    const written = this.#checker.getTypeFromTypeNode(node.objectType);
    const owner = this.#checker.getBaseConstraintOfType(written) ?? written;
    return owner.getProperty(index.value)?.declarations ?? [];
  }

  #note(node: ts.Node): void {
    const isPartial = mentionedIn(node)?.getText() === "Partial";
    const isMember = ts.isPropertySignature(node) || ts.isMethodSignature(node);
    const isOptional = (isMember || ts.isMappedTypeNode(node)) && node.questionToken;
    if (!isPartial && !isOptional) return;
    const field = isMember ? node.name.getText() : node.getText();
    this.fields.push({
      name: `${ownerOf(node)}.${field}`,
      file: relative(ROOT, node.getSourceFile().fileName),
      takesUndefined: this.#takesUndefined(node),
    });
  }

  #takesUndefined(node: ts.Node): boolean {
    if (!ts.isPropertySignature(node) && !ts.isMappedTypeNode(node)) return false;
    if (!node.type) return true;
    const type = this.#checker.getTypeFromTypeNode(node.type);
    return this.#checker.isTypeAssignableTo(this.#checker.getUndefinedType(), type);
  }
}

function originalOf(named: ts.Symbol, checker: ts.TypeChecker): ts.Symbol {
  return named.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(named) : named;
}

/** The parts of a declaration or a type that are no code. */
function childrenOf(node: ts.Node): ts.Node[] {
  const code = (node as { initializer?: ts.Node }).initializer;
  const children: ts.Node[] = [];
  ts.forEachChild(node, (child) => {
    if (child !== code && !ts.isBlock(child)) children.push(child);
  });
  return children;
}

function mentionedIn(node: ts.Node): ts.Node | undefined {
  if (ts.isTypeReferenceNode(node)) return node.typeName;
  if (ts.isExpressionWithTypeArguments(node)) return node.expression;
  return ts.isTypeQueryNode(node) ? node.exprName : undefined;
}

function isHidden(node: ts.Node): boolean {
  const name = ts.getNameOfDeclaration(node as ts.Declaration);
  if (name && ts.isPrivateIdentifier(name)) return true;
  if (ts.getCombinedModifierFlags(node as ts.Declaration) & ts.ModifierFlags.Private) return true;
  return node.getFullText().slice(0, node.getLeadingTriviaWidth()).includes("@internal");
}

function ownerOf(node: ts.Node): string {
  const statement = ts.findAncestor(node, ts.isStatement);
  return ts.getNameOfDeclaration(statement as ts.DeclarationStatement)?.getText() ?? "";
}
