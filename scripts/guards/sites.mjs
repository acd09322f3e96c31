// Finds the guards in src/, and marks them in the compiled modules that tests run. The package is
// bundled before that, so it has no marks. test/support/guard-counter.ts reads them.
import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, sep } from "node:path";
import { ROOT } from "../setup.mjs";

/**
 * A place that builds a guard. Its `name` stays the same when lines move.
 * @typedef {{ name: string, path: string, line: number }} Site
 */

const MODULES = join(ROOT, ".cache/modules");
/** Written last, and removed with the modules by the next build. */
const SITES = join(MODULES, "guard-sites.json");
/** Where the kinds of guards are defined, and where drivers are tested. */
const WITHOUT_SITES = /\.(test|d)\.ts$|^store\/(part\.ts|conformance\/)/;
const MEMORY_STORAGE = "store/memory/memory-storage.js";
const GUARD_TYPE = /^(readonly )?Guard(\[\])?( \| undefined)?$/;
/** A session's guard is built once and passed around, so each list that has it counts too. */
const PASSED_AROUND = "alive";
const MARK = `
function $guard(site, built) {
  return globalThis.guardCounter?.mark(site, built) ?? built;
}
`;
const WATCH = "\nglobalThis.guardCounter?.watch(MemoryStorage, guardHolds);\n";

/**
 * Marks the compiled modules, unless they are marked, and returns the sites.
 * @returns {Site[]}
 */
export function markGuards() {
  if (existsSync(SITES)) return JSON.parse(readFileSync(SITES, "utf8"));
  const ts = createRequire(import.meta.url)("@typescript/typescript6");
  const parse = (path, text) => ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true);
  const sources = readSources();
  const declaring = sources.filter(({ text }) => /\bGuard\b/.test(text));
  const builders = new Set(
    declaring.flatMap(({ path, text }) => buildersIn(ts, parse(path, text))),
  );
  const mentions = new RegExp(`\\b(${[...builders].join("|")})\\b`);
  const sites = [];
  for (const { path, text } of sources) {
    if (WITHOUT_SITES.test(path) || !mentions.test(text)) continue;
    const found = sitesOf(ts, path, guardsIn(ts, parse(path, text), builders));
    if (found.length === 0) continue;
    sites.push(...found);
    rewrite(path.replace(/\.ts$/, ".js"), (code) =>
      marked(code, guardsIn(ts, parse("module.js", code), builders), found),
    );
  }
  rewrite(MEMORY_STORAGE, (code) => code + WATCH);
  writeFileSync(SITES, JSON.stringify(sites));
  return sites;
}

function readSources() {
  return readdirSync(join(ROOT, "src"), { recursive: true })
    .map((path) => path.replaceAll(sep, "/"))
    .filter((path) => /(?<!\.test)\.ts$/.test(path))
    .sort()
    .map((path) => ({ path, text: readFileSync(join(ROOT, "src", path), "utf8") }));
}

function nodesIn(ts, node, found = []) {
  found.push(node);
  ts.forEachChild(node, (child) => void nodesIn(ts, child, found));
  return found;
}

/** A builder is a function or method that returns guards. */
function buildersIn(ts, file) {
  return nodesIn(ts, file)
    .filter((node) => ts.isFunctionDeclaration(node) || ts.isMethodDeclaration(node))
    .filter((node) => GUARD_TYPE.test(node.type?.getText() ?? ""))
    .map((node) => node.name.text);
}

/** The expressions that yield guards, in the order of the text. */
function guardsIn(ts, file, builders) {
  const nameOf = (node) => (ts.isPropertyAccessExpression(node) ? node.name : node).text;
  const isBuilder = (node) => node && !ts.isStringLiteral(node) && builders.has(nameOf(node));
  return nodesIn(ts, file).filter((node) => {
    if (!ts.isCallExpression(node)) {
      const isListed = node.parent && ts.isArrayLiteralExpression(node.parent);
      return isListed && isBuilder(node) && nameOf(node) === PASSED_AROUND;
    }
    const isMapping = /^(map|flatMap)$/.test(nameOf(node.expression) ?? "");
    return isBuilder(isMapping ? node.arguments[0] : node.expression);
  });
}

function sitesOf(ts, path, nodes) {
  const uses = new Map();
  return nodes.map((node) => {
    const isNamed = (each) => ts.isFunctionDeclaration(each) || ts.isClassElement(each);
    const owner = ts.findAncestor(node, isNamed)?.name?.getText();
    const code = node.getText().replace(/\s+/g, " ").replaceAll('"', "'");
    const name = `${[path, owner].filter(Boolean).join(" ")}: ${code}`;
    uses.set(name, (uses.get(name) ?? 0) + 1);
    const { line } = node.getSourceFile().getLineAndCharacterOfPosition(node.getStart());
    const number = uses.get(name) > 1 ? ` #${uses.get(name)}` : "";
    return { name: name + number, path: `src/${path}`, line: line + 1 };
  });
}

/** Wraps each expression in a call. Lines stay, for the source maps. */
function marked(code, nodes, sites) {
  if (nodes.length !== sites.length) {
    throw new Error(`${sites[0].path} has other guards than its module. Run: npm run build`);
  }
  const insertions = nodes.flatMap((node, index) => [
    { at: node.getStart(), text: `$guard(${JSON.stringify(sites[index].name)}, ` },
    { at: node.getEnd(), text: ")" },
  ]);
  let result = code;
  for (const { at, text } of insertions.sort((a, b) => a.at - b.at).reverse()) {
    result = result.slice(0, at) + text + result.slice(at);
  }
  return result + MARK;
}

/** Another run may be loading or marking the same module. */
function rewrite(path, change) {
  const file = join(MODULES, path);
  const code = readFileSync(file, "utf8");
  if (code.includes("guardCounter")) return;
  writeFileSync(`${file}.${process.pid}`, change(code));
  renameSync(`${file}.${process.pid}`, file);
}
