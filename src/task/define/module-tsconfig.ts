/**
 * Chooses the tsconfig with which tsx compiles a user's TypeScript module.
 *
 * tsx has one tsconfig for the whole process, by default that of the working directory, and applies
 * its options only to the files that it includes. In a monorepo that is often the wrong one. So
 * {@link tsconfigFor} takes the tsconfig nearest to the module, called `own` here. Usually its path
 * is all that tsx needs. A new config is built in memory in three cases:
 *
 * - The working directory has a different tsconfig, called `outer`. The two are merged.
 * - JSX needs options that the tsconfig lacks.
 * - A tsconfig is encoded in UTF-16, which tsx cannot read.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import type * as GetTsconfig from "get-tsconfig";
import { InvalidOptionsError, messageOf } from "../../base/errors.ts";
import { unlessThrows } from "../../base/unless-throws.ts";
import { projectRoot } from "../../store/project-store.ts";
import { createTsconfigCache } from "./tsconfig-cache.ts";

/** The package get-tsconfig, which the caller loads on demand. */
type Reader = typeof GetTsconfig;
type Tsconfig = GetTsconfig.TsConfigResult;
type Options = GetTsconfig.TsConfigJson.CompilerOptions;
type Cache = GetTsconfig.Cache<string>;

const FILE_NAME = "tsconfig.json";

/**
 * Options that are not taken from `outer`. They preserve imports that name only types, which breaks
 * code that was written without these options.
 */
const NOT_INHERITED = ["verbatimModuleSyntax", "preserveValueImports", "importsNotUsedAsValues"];

/** With these targets, `useDefineForClassFields` is off by default. */
const BEFORE_ES2022 = /^es(?:\d|201\d|202[01])$/i;

/** The tsconfig of a module. */
export interface ModuleTsconfig {
  /** The path of the module's own tsconfig, if there is one. */
  readonly path: string | undefined;
  /** A config to use instead of that file. Its paths are absolute, so it can be stored anywhere. */
  readonly extended?: GetTsconfig.TsConfigJson;
  /** If two files were merged: a note for error messages that names both. */
  readonly hint?: string | undefined;
  /** A warning if the merged files disagree on `useDefineForClassFields`. */
  readonly warning?: string | undefined;
}

/**
 * Chooses or builds the tsconfig for a module. That of the working directory contributes its
 * files, and the aliases and options that the module's own one lacks, so that a library beside the
 * app is compiled as `tsc` would.
 */
export function tsconfigFor(module: string, reader: Reader, cwd = "."): ModuleTsconfig {
  const cache = createTsconfigCache();
  const cwdConfig = unlessBroken(() => reader.getTsconfig(resolve(cwd), FILE_NAME, cache));
  const own = unlessBroken(() => nearestTo(module, reader, cache)) ?? cwdConfig;
  const outer = cwdConfig?.path === own?.path ? undefined : cwdConfig;
  const options = mergedOptions(own, outer);
  const jsx = jsxOptionsFor(module, options);
  if (!outer && !jsx && !cache.hasUtf16) return { path: own?.path };

  const paths = mergedAliases(own, outer, reader);
  const root = projectRoot(dirname(module)) ?? dirname(module);
  const jsxFiles = jsx ? [join(root, "**/*.tsx"), join(root, "**/*.jsx")] : [];
  const extended = {
    compilerOptions: { ...options, ...jsx, paths },
    files: [...listOf(outer, "files"), ...listOf(own, "files")],
    include: [...listOf(outer, "include"), ...listOf(own, "include"), ...jsxFiles],
    exclude: listOf(own, "exclude"),
  };
  if (!own || !outer) return { path: own?.path, extended };
  const hint =
    `The code is compiled with ${own.path}, merged with ${outer.path}. ` +
    "To use only one tsconfig, set TSX_TSCONFIG_PATH to its path.";
  return { path: own.path, extended, hint, warning: classFieldsWarning(own, outer, options) };
}

/** The tsconfig that `TSX_TSCONFIG_PATH` names. It is rebuilt in memory only if it uses UTF-16. */
export function namedTsconfig(named: string, reader: Reader): ModuleTsconfig {
  const path = resolve(named);
  const cache = createTsconfigCache();
  const own = unlessBroken(() => ({ path, config: reader.parseTsconfig(path, cache) }));
  if (!own || !cache.hasUtf16) return { path };
  const extended = {
    compilerOptions: { ...mergedOptions(own), paths: mergedAliases(own, undefined, reader) },
    files: listOf(own, "files"),
    include: listOf(own, "include"),
    exclude: listOf(own, "exclude"),
  };
  return { path, extended };
}

function mergedOptions(own: Tsconfig | undefined, outer?: Tsconfig): Options {
  const inherited: Options = Object.fromEntries(
    Object.entries(optionsOf(outer)).filter(([name]) => !NOT_INHERITED.includes(name)),
  );
  const options = { ...inherited, ...optionsOf(own) };
  return own && !options.target && targetsEs5(own) ? { ...options, target: "es5" } : options;
}

/**
 * Whether the project's TypeScript has ES5 as its default target, as it does before version 6. tsx
 * checks that too, but would look for TypeScript beside our temporary tsconfig, and find none.
 */
function targetsEs5({ path }: Tsconfig): boolean {
  const version = unlessBroken<string>(() => {
    const manifest = resolveFrom(path, "typescript/package.json");
    return JSON.parse(readFileSync(manifest, "utf8")).version;
  });
  return version !== undefined && Number.parseInt(version, 10) < 6;
}

/** Resolves `specifier` as `require` would from the file `importer`. Throws if it is not found. */
function resolveFrom(importer: string, specifier: string): string {
  // webpack would take a direct call for an import of our own, and try to bundle it.
  const resolver: NodeJS.Require = Reflect.apply(createRequire, undefined, [importer]);
  return resolver.resolve(specifier);
}

/** A warning if merging has changed how class fields are compiled for one of the two projects. */
function classFieldsWarning(own: Tsconfig, outer: Tsconfig, merged: Options): string | undefined {
  const used = definesFields(merged) ?? true;
  const differing = [own, outer].find((each) => {
    const hasFiles = listOf(each, "files").length + listOf(each, "include").length > 0;
    return hasFiles && definesFields(mergedOptions(each)) === !used;
  });
  if (!differing) return undefined;
  return (
    `${own.path} and ${outer.path} disagree on class fields. The code of both is compiled with ` +
    `useDefineForClassFields: ${used}, although ${differing.path} implies ${!used}. ` +
    (used ? "This resets every field without an initializer to undefined. " : "") +
    "Set that option to the same value in both files, or set TSX_TSCONFIG_PATH to one of them."
  );
}

/** The effective `useDefineForClassFields`; `undefined` if unset, which tsx treats as true. */
function definesFields({ useDefineForClassFields, target }: Options): boolean | undefined {
  return useDefineForClassFields ?? (target ? !BEFORE_ES2022.test(target) : undefined);
}

/** Like tsx, we tolerate a broken tsconfig: it may extend a package that production lacks. */
function unlessBroken<T>(read: () => T | null): T | undefined {
  return unlessThrows(read) ?? undefined;
}

/**
 * The nearest tsconfig above the module. If that does not include the module but has `references`,
 * as Vite's does, returns the referenced tsconfig that includes it.
 */
function nearestTo(module: string, reader: Reader, cache: Cache): Tsconfig | null {
  const nearest = reader.getTsconfig(dirname(module), FILE_NAME, cache);
  const hasModule = (each: Tsconfig | undefined) => each && reader.createFilesMatcher(each)(module);
  if (!nearest || hasModule(nearest)) return nearest;
  const referenced = (nearest.config.references ?? []).map((reference) => {
    const named = resolve(dirname(nearest.path), reference.path);
    const path = named.endsWith(".json") ? named : join(named, FILE_NAME);
    return unlessBroken(() => ({ path, config: reader.parseTsconfig(path, cache) }));
  });
  return referenced.find(hasModule) ?? nearest;
}

/**
 * The options that make JSX run with the automatic runtime, because a tsconfig often leaves JSX to
 * a bundler. `undefined` if the project uses the classic runtime, or has no runtime installed.
 */
function jsxOptionsFor(module: string, options: Options): Options | undefined {
  const { jsx, jsxFactory, jsxImportSource = "react" } = options;
  if (jsx === "react" || jsxFactory !== undefined) return undefined;
  if (!unlessThrows(() => resolveFrom(module, `${jsxImportSource}/jsx-runtime`))) return undefined;
  // Without `allowJs`, no tsconfig includes a .jsx file.
  return { jsx: jsx === "react-jsxdev" ? jsx : "react-jsx", allowJs: true };
}

function optionsOf(tsconfig: Tsconfig | undefined): Options {
  // A tsconfig unsets an option of its base with `null`.
  const given = Object.entries(tsconfig?.config.compilerOptions ?? {});
  const options: Options = Object.fromEntries(
    given.map(([name, value]) => [name, value ?? undefined]),
  );
  if (!tsconfig || options.baseUrl === undefined) return options;
  return { ...options, baseUrl: resolve(dirname(tsconfig.path), options.baseUrl) };
}

/**
 * Merges the `paths` of both files. Each alias gets the targets of both, and tsx takes the first
 * target that exists. Those of `own` come first, unless only `outer` declares the alias.
 */
function mergedAliases(
  own: Tsconfig | undefined,
  outer: Tsconfig | undefined,
  reader: Reader,
): Record<string, string[]> {
  const { paths: ownPaths = {}, baseUrl: ownBase } = optionsOf(own);
  const { paths: outerPaths = {}, baseUrl: outerBase } = optionsOf(outer);
  const patterns = Object.keys({ ...outerPaths, ...ownPaths });
  const matchers = [matcherOf(own, reader), matcherOf(outer, reader)];
  const targetsOf = (pattern: string) => {
    // A pattern matches itself, which yields its targets with the `*` in place.
    const targets = matchers.map((match) => match?.(pattern) ?? []);
    if (pattern in outerPaths && !(pattern in ownPaths)) targets.reverse();
    return [...new Set(targets.flat())];
  };
  const aliases = Object.fromEntries(patterns.map((pattern) => [pattern, targetsOf(pattern)]));
  if (!own || !ownBase || !outerBase || ownBase === outerBase) return aliases;

  // The two files have different `baseUrl`s, but the merged config can have only one. The alias `*`
  // has the same effect, and can list both folders.
  aliases["*"] = targetsOf("*");
  // tsx tries aliases before packages, so through `*` a folder `config/` under the outer `baseUrl`
  // would hide the package `config`. Give each dependency an alias without that target.
  for (const name of dependenciesOf(own)) {
    const targets = targetsOf(name);
    const others = targets.filter((target) => resolve(target) !== join(outerBase, name));
    if (others.length < targets.length) aliases[name] ??= others;
  }
  return aliases;
}

/** The packages that the package.json beside a tsconfig names. */
function dependenciesOf({ path }: Tsconfig): string[] {
  const manifest = unlessBroken<Record<string, object>>(() =>
    JSON.parse(readFileSync(join(dirname(path), "package.json"), "utf8")),
  );
  const { dependencies, devDependencies, peerDependencies } = manifest ?? {};
  return Object.keys({ ...dependencies, ...devDependencies, ...peerDependencies });
}

/** A function that maps an import to the targets of this tsconfig's aliases. */
function matcherOf(tsconfig: Tsconfig | undefined, reader: Reader) {
  if (!tsconfig) return null;
  const { path, config } = tsconfig;
  // The original options have the aliases' base folder, which get-tsconfig keeps in a symbol.
  const compilerOptions = { ...config.compilerOptions, ...optionsOf(tsconfig) };
  try {
    return reader.createPathsMatcher({ path, config: { compilerOptions } });
  } catch (cause) {
    throw new InvalidOptionsError(
      `Correct the paths in ${path}, or set TSX_TSCONFIG_PATH to another tsconfig. ` +
        messageOf(cause),
      { cause },
    );
  }
}

/** One of a tsconfig's lists of files, with absolute paths and the default of `include`. */
function listOf(tsconfig: Tsconfig | undefined, list: "files" | "include" | "exclude"): string[] {
  if (!tsconfig) return [];
  const { path, config } = tsconfig;
  const byDefault = list === "include" && !config.files ? ["**/*"] : [];
  return (config[list] ?? byDefault).map((each) => resolve(dirname(path), each));
}
