/**
 * Chooses the tsconfig for a user's module. tsx has one for the whole process, by default that of
 * the working directory, and applies its options only to the files that it includes.
 */
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import type * as GetTsconfig from "get-tsconfig";
import { projectRoot } from "../../store/project-store.ts";

type Reader = typeof GetTsconfig;
type Tsconfig = GetTsconfig.TsConfigResult;
type Options = GetTsconfig.TsConfigJson.CompilerOptions;
type Cache = GetTsconfig.Cache<string>;

const FILE_NAME = "tsconfig.json";

/** The tsconfig of a module. */
export interface ModuleTsconfig {
  /** The nearest one, if there is any. */
  readonly path: string | undefined;
  /** Set if that does not suffice. Its paths are absolute, so it can be stored anywhere. */
  readonly extended?: GetTsconfig.TsConfigJson;
}

/**
 * The nearest tsconfig, extended so that JSX runs. That of the working directory still provides its
 * files, and the aliases and options that the nearest lacks; compat(api).
 */
export function tsconfigFor(module: string, reader: Reader, cwd = "."): ModuleTsconfig {
  const cache: Cache = new Map();
  const ofFolder = unlessBroken(() => reader.getTsconfig(resolve(cwd), FILE_NAME, cache));
  const own = unlessBroken(() => nearestTo(module, reader, cache)) ?? ofFolder;
  const outer = ofFolder?.path === own?.path ? undefined : ofFolder;
  const options = { ...optionsOf(outer), ...optionsOf(own) };
  const jsx = jsxOptionsFor(module, options);
  if (!outer && !jsx) return { path: own?.path };

  const paths = { ...aliasesOf(outer, reader), ...aliasesOf(own, reader) };
  const root = projectRoot(dirname(module)) ?? dirname(module);
  const jsxFiles = jsx ? [join(root, "**/*.tsx"), join(root, "**/*.jsx")] : [];
  const extended = {
    compilerOptions: { ...options, ...jsx, paths },
    files: [...listOf(outer, "files"), ...listOf(own, "files")],
    include: [...listOf(outer, "include"), ...listOf(own, "include"), ...jsxFiles],
    exclude: listOf(own, "exclude"),
  };
  return { path: own?.path, extended };
}

/** As in tsx: a tsconfig may extend a package that is not installed in production. */
function unlessBroken<T>(read: () => T | null): T | undefined {
  try {
    return read() ?? undefined;
  } catch {
    return undefined;
  }
}

/** A tsconfig may only refer to others, as Vite's does. Then the one with the module counts. */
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

/** A tsconfig often leaves JSX to a bundler, which then uses the automatic runtime. */
function jsxOptionsFor(module: string, options: Options): Options | undefined {
  const { jsx, jsxFactory, jsxImportSource = "react" } = options;
  if (jsx === "react" || jsxFactory !== undefined) return undefined;
  try {
    createRequire(module).resolve(`${jsxImportSource}/jsx-runtime`);
  } catch {
    return undefined;
  }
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

function aliasesOf(tsconfig: Tsconfig | undefined, reader: Reader): Record<string, string[]> {
  const match = tsconfig && reader.createPathsMatcher(tsconfig);
  if (!match) return {};
  // A pattern matches itself, which yields its targets with the `*` in place.
  const patterns = Object.keys(optionsOf(tsconfig).paths ?? {});
  return Object.fromEntries(patterns.map((pattern) => [pattern, match(pattern)]));
}

function listOf(tsconfig: Tsconfig | undefined, list: "files" | "include" | "exclude"): string[] {
  if (!tsconfig) return [];
  const { path, config } = tsconfig;
  const byDefault = list === "include" && !config.files ? ["**/*"] : [];
  return (config[list] ?? byDefault).map((each) => resolve(dirname(path), each));
}
