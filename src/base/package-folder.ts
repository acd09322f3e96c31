/**
 * Finds the files of this package, also for code that a bundler has moved elsewhere.
 *
 * Threads, runner processes and native libraries are separate files, which bundlers leave behind.
 * So bundled code uses those of the package that is installed where the program runs.
 *
 * A deploy may remove or replace these files under a running process. So a worker, Beat or agent
 * loads at its start all code that it may need later. Only a new thread or process reads files
 * again. What is missing then fails with `PACKAGE_REPLACED`, which ends the one that needed it.
 * `test/repo/tidy/late-loads.test.ts` lists every place that loads something late.
 */
import { existsSync, readFileSync } from "node:fs";
// Bundlers rewrite `createRequire` if it is imported by name.
import nodeModule from "node:module";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { EtaskError } from "./errors.ts";
import { VERSION } from "./version.ts";

const MANIFEST = "etask/package.json";
/** Files by which our folder is recognized: this module, as source or as declarations. */
const MARKER_FILES = ["base/package-folder.ts", "base/package-folder.d.ts"];

/** Thrown when etask was bundled and cannot find a file that it needs. */
export class PackageBundledError extends EtaskError {
  readonly code = "PACKAGE_BUNDLED";
}

/** Thrown when a file of etask was removed after the process had started. */
export class PackageReplacedError extends EtaskError {
  readonly code = "PACKAGE_REPLACED";
}

/**
 * The package's folder, or `undefined` in a bundle. It is looked up at load time, because later a
 * folder that a deploy has removed would look like a bundle.
 */
const OWN_FOLDER = findOwnFolder();
let folder = OWN_FOLDER;
const libraries = new Map<string, unknown>();

/**
 * The folder that contains `base/` and its neighbours: `dist/`, or `src/` when run from source.
 *
 * @throws PackageBundledError (`PACKAGE_BUNDLED`) saying which setting of the bundler helps.
 */
export function packageFolder(): URL {
  folder ??= findInstalledFolder();
  return folder;
}

/** Whether a path or file URL is in this package's folder. In a bundle, none is known to be. */
export function isOwnFile(file: string): boolean {
  if (!OWN_FOLDER) return false;
  return file.includes(OWN_FOLDER.href) || file.includes(fileURLToPath(OWN_FOLDER));
}

/**
 * `require` as seen from this package's files, for modules that must stay out of bundles.
 *
 * @throws PackageBundledError (`PACKAGE_BUNDLED`) as {@link packageFolder}.
 */
export function packageRequire(): NodeJS.Require {
  return nodeModule.createRequire(packageFolder());
}

/** Loads a dependency with {@link packageRequire} and caches it, so later calls need no files. */
export function library(name: string): unknown {
  if (!libraries.has(name)) libraries.set(name, packageRequire()(name));
  return libraries.get(name);
}

/** @throws PackageReplacedError (`PACKAGE_REPLACED`) when the folder holds another version now. */
export function requireSameVersion(): void {
  const { name, version } = manifestAbove(packageFolder());
  if (name !== "etask" || version === VERSION) return;
  throw missingFile(`Its folder now has version ${version}.`);
}

function manifestAbove(dist: URL): { readonly name?: string; readonly version?: string } {
  try {
    return JSON.parse(readFileSync(join(fileURLToPath(dist), "..", "package.json"), "utf8"));
  } catch {
    return {};
  }
}

/**
 * This module's URL. In a bundle it may be missing, that of the bundle, or that of the original
 * file on the machine where the bundle was made.
 */
function thisModule(): string | undefined {
  return import.meta.url;
}

/**
 * The parent of this module's folder; the module is one level deep in every build. Uses string
 * matching, because bundlers treat `new URL("…", import.meta.url)` as an asset to include.
 */
function findOwnFolder(): URL | undefined {
  const [above] = /^file:.*\/(?=[^/]+\/[^/]+$)/.exec(thisModule() ?? "") ?? [];
  return MARKER_FILES.some((name) => above && existsSync(new URL(name, above)))
    ? new URL(above as string)
    : undefined;
}

/**
 * For bundled code: finds the installed etask from the bundle, the main script or the working
 * directory. It must have the same version as the bundled one.
 */
function findInstalledFolder(): URL {
  const locations = [thisModule(), process.argv[1], join(process.cwd(), "program.js")];
  for (const location of locations) {
    const found = location === undefined ? undefined : installedFor(location);
    if (found === undefined) continue;
    if (found.version === VERSION) return new URL("dist/", found.manifest);
    const versions = `version ${found.version} is installed and the bundle has ${VERSION}`;
    throw bundledError(`also needs the installed package, but ${versions}.`);
  }
  throw bundledError("also needs the installed package, which was not found.");
}

/** The package that an import from a module at `location` would find. */
function installedFor(location: string): { manifest: URL; version: string } | undefined {
  try {
    const load = nodeModule.createRequire(location);
    const { version } = load(MANIFEST) as { version: string };
    return { manifest: pathToFileURL(load.resolve(MANIFEST)), version };
  } catch {
    return undefined;
  }
}

/**
 * The error to throw when one of our modules could not be imported: `error` itself, unless its file
 * is gone.
 */
export function replaced(error: unknown): unknown {
  const { code, message } = Object(error) as NodeJS.ErrnoException;
  // A missing library has the same codes, with "Cannot find package", or a name that is no path.
  const isImported = code === "ERR_MODULE_NOT_FOUND" && message.startsWith("Cannot find module");
  const isRequired = code === "MODULE_NOT_FOUND" && /^Cannot find module '[./]/.test(message);
  return isImported || isRequired ? missingFile(message, error) : error;
}

/** The handler for a failed `import()` of one of our modules; see {@link replaced}. */
export function throwReplaced(error: unknown): never {
  throw replaced(error);
}

/** The error for a file that was there when the process started. */
export function missingFile(detail: string, cause?: unknown): PackageReplacedError {
  return new PackageReplacedError(
    `A file of etask ${VERSION} is missing, probably because node_modules was replaced after this ` +
      `process started. Restart the process. ${detail}`,
    cause === undefined ? undefined : { cause },
  );
}

/**
 * The error to throw when one of our libraries could not be loaded: `error` itself, unless a
 * bundler is the likely cause.
 */
export function unloadable(error: unknown): unknown {
  if (error instanceof EtaskError || OWN_FOLDER !== undefined) return error;
  return bundledError(`cannot load a library from it: ${String(error)}.`, error);
}

function bundledError(what: string, cause?: unknown): PackageBundledError {
  return new PackageBundledError(
    `etask is part of a bundle and ${what} Add etask to the dependencies in the program's own ` +
      "package.json, also in a monorepo, and install it where the program runs. Then build again, " +
      "leaving it out of the bundle (esbuild: --external:etask; webpack: externals; Next: " +
      "serverExternalPackages; Nitro: traceDeps; Vite: the dependency is enough).",
    cause === undefined ? undefined : { cause },
  );
}
