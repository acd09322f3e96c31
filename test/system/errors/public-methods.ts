/** Asks the compiler for every function that a program can reach from the package's exports. */
import { readFileSync } from "node:fs";
import { API, type Symbol as Named, SignatureKind, SymbolFlags, type Type } from "typescript/sync";
import { sourceOf } from "../../../scripts/build.mjs";
import { ROOT } from "../../../scripts/setup.mjs";

const isOurs = (named: Named | undefined) =>
  named?.declarations.some(({ path }) => !/node_modules|\.d\.ts$/.test(path)) === true;

/** Names such as `createApp` and `Tasks.cancel`, with their parameters. */
export function publicMethods(): Map<string, string[]> {
  using api = new API({ cwd: ROOT });
  const snapshot = api.createSnapshot({ openProjects: [`${ROOT}/tsconfig.build.json`] });
  const [project] = snapshot.getProjects();
  if (!project) throw new Error("The compiler did not open tsconfig.build.json.");
  const { checker, program } = project;
  const found = new Map<string, string[]>();
  const seen = new Set<unknown>();
  const isNew = (key: unknown) => !seen.has(key) && Boolean(seen.add(key));
  const signatures = (type: Type) => checker.getSignaturesOfType(type, SignatureKind.Call);

  /** `isGiven`: the program supplies this value, so only what its functions receive is ours. */
  function visit(type: Type | undefined, name: string, isGiven: boolean): void {
    if (!type || !isNew(`${type.id} ${isGiven}`)) return;
    if (type.isUnionType() || type.isIntersectionType()) {
      for (const each of type.getTypes()) visit(each, name, isGiven);
      return;
    }
    if (!type.isObjectType()) return;
    const symbol = type.getSymbol();
    if (!isOurs(symbol) && type.isTypeReference()) {
      for (const each of checker.getTypeArguments(type)) visit(each, name, isGiven);
      return;
    }
    for (const signature of isOurs(symbol) ? signatures(type) : []) {
      const parameters = signature.getParameters();
      if (!isGiven && !name.endsWith("()"))
        found.set(
          name,
          parameters.map((each) => each.name),
        );
      for (const each of parameters) visit(checker.getTypeOfSymbol(each), each.name, !isGiven);
      visit(checker.getReturnTypeOfSignature(signature), `${name}()`, isGiven);
    }
    for (const member of checker.getPropertiesOfType(type)) {
      const [location] = member.declarations;
      if (!isOurs(member) || /^(__|#)/.test(member.name)) continue;
      if (!isNew(`${location?.path} ${location?.index} ${isGiven}`)) continue;
      if (member.getJsDocTags(checker).some((tag) => tag.name === "internal")) continue;
      const owner = member.getParent()?.name.replace(/^__.*/, name) ?? name;
      visit(checker.getTypeOfSymbol(member), `${owner}.${member.name}`, isGiven);
    }
  }

  const { exports } = JSON.parse(readFileSync(`${ROOT}/package.json`, "utf8"));
  for (const { default: built } of Object.values<{ default?: string }>(exports)) {
    // Its classes have the names of etask's own, so its test has a separate table.
    if (built === undefined || built.startsWith("./dist/bullmq/")) continue;
    const source = sourceOf(built.slice("./dist/".length)).replace(/js$/, "ts");
    const file = program.getSourceFile(`${ROOT}/src/${source}`);
    const module = file && checker.getSymbolAtLocation(file);
    if (!module) throw new Error(`${built} has no source.`);
    for (const each of checker.getExportsOfModule(module)) {
      const own = each.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each;
      if (own.flags & SymbolFlags.Value) visit(checker.getTypeOfSymbol(own), each.name, false);
      if (own.flags & SymbolFlags.Class && !each.name.endsWith("Error")) {
        visit(checker.getDeclaredTypeOfSymbol(own), each.name, false);
      }
    }
  }
  return found;
}
