/**
 * Sets up etask in a folder with as few changes as possible.
 *
 * A folder without code becomes a TypeScript package of ES modules. Any other keeps its language,
 * its module system and its `src/`. No file is overwritten: `package.json` and `.gitignore` get
 * missing entries, all other existing files stay as they are.
 *
 * `initProject` inspects the folder, chooses file names and extensions, computes the new text of
 * each file, and writes the files that differ. It installs nothing, and returns the commands that
 * the user should run next.
 */
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { TsConfigJson } from "get-tsconfig";
import { InvalidOptionsError } from "../base/errors.ts";
import { decodeText } from "../base/text/decode-text.ts";
import { USUAL_ENV_FILES } from "../store/project-store.ts";
import { parseJson } from "./json-text.ts";
import {
  isInstalled,
  looseJsonAt,
  type Manifest,
  type Member,
  packageManagerOf,
  rangeOf,
  sourceOfThis,
  withMember,
} from "./package-json.ts";
import { recordedModuleOf } from "./recorded-app.ts";
import { type ProjectStyle, producerFile, TSCONFIG, taskFile } from "./starter-files.ts";

/** The files that were written or kept, and the commands to run next. */
export interface InitReport {
  readonly folder: string;
  /** What happened to each file; `kept` means unchanged. */
  readonly files: Readonly<Record<string, "created" | "changed" | "kept">>;
  /** Commands to run in the folder, in order; the last one needs another terminal. */
  readonly next: readonly string[];
}

/** Returns the new text of a file, given its current text or `undefined` if it does not exist. */
type FileUpdate = (before: string | undefined) => string;

/** Files that npm, git and users put into a folder before there is code. */
const NO_CODE =
  /^(\..*|node_modules|package(-lock)?\.json|(pnpm-|yarn\.|bun\.)lock.*|(readme|license)(\..*)?)$/i;
const TYPESCRIPT = /^tsconfig.*\.json$|\.[cm]?tsx?$/;
/** Scripts that an earlier `etask init` wrote, perhaps for the other language. */
const OWN_SCRIPT =
  /^etask worker$|^(etask worker --app|node|tsx) (--import etask\/env )?(src\/)?(etask-)?(tasks|producer)\.m?[jt]s$/;

/**
 * Writes a task, a program that enqueues it, and what they need.
 *
 * @param given the language; by default it follows from the existing files
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the folder cannot be created, or has a file
 *   that cannot be read.
 */
export async function initProject(where: string, given?: "ts" | "js"): Promise<InitReport> {
  const folder = resolve(where);
  const names = await namesIn(folder);
  const packageText = (await textOf(folder, "package.json")) ?? "{}\n";
  const manifest = parseJson("package.json", packageText) as Manifest;
  const fresh = names.every((name) => NO_CODE.test(name));
  const typescript = given ? given === "ts" : fresh || usesTypeScript(names, manifest);
  // The app module that `package.json` already names, if any.
  const recorded = recordedModuleOf(manifest, "package.json");
  const module = fresh || manifest.type === "module";
  const code = names.includes("src") ? "src/" : "";
  // A bundler cannot resolve an import without an extension to an `.mts` file, so a bundled project
  // gets `.ts` files, unless an earlier run has already chosen `.mts`.
  const hasMts = recorded?.endsWith(".mts") || existsSync(join(folder, `${code}tasks.mts`));
  const isBundled = typescript && !hasMts && (await usesBundler(folder));
  const style = styleOf(typescript, module, isBundled, names.includes("tsconfig.json"));
  const [tasks, producer] = freePaths(folder, code, style.extension);

  // The task file becomes the project's app module unless `package.json` names another. The
  // extension is ignored, because an earlier `etask init` may have used the other language.
  const isTheApp = stemOf(recorded ?? tasks) === stemOf(tasks);
  const worker = isTheApp ? "etask worker" : `etask worker --app ${tasks}`;
  const runProducer = `${typescript ? "tsx" : "node"} --import etask/env ${producer}`;
  const scripts: readonly Member[] = [
    ["scripts", scriptName(manifest, "worker", worker), worker],
    ["scripts", scriptName(manifest, "producer", producer), runProducer],
  ];
  const missing = await missingPackages(folder, manifest, typescript);
  const members = [...scripts, ...missing];
  const wanted = members.filter(([group, name]) => mayOverwrite(group, manifest[group]?.[name]));
  const files: Readonly<Record<string, FileUpdate>> = {
    [tasks]: (before) => before ?? taskFile(style),
    [producer]: (before) => before ?? producerFile(style, tasks.slice(code.length)),
    ...(typescript && { "tsconfig.json": (before) => before ?? TSCONFIG }),
    "package.json": () => {
      let text = fresh ? withMember(packageText, ["type"], "module") : packageText;
      for (const [group, name, value] of wanted) text = withMember(text, [group, name], value);
      if (isTheApp) text = withMember(text, ["etask", "app"], tasks);
      // Add env files only to a new setup. In an existing one they could select another store.
      return recorded ? text : withMember(text, ["etask", "envFiles"], USUAL_ENV_FILES);
    },
    ".gitignore": withStoreIgnored,
  };
  const manager = packageManagerOf(folder);
  return {
    folder,
    files: await write(folder, files),
    next: [
      ...(missing.length > 0 ? [`${manager} install`] : []),
      ...scripts.map(([, name]) => `${manager} run ${name}`),
    ],
  };
}

/**
 * Returns `name`, or `etask:NAME` if the project uses `name` for a script that does not run `what`.
 */
function scriptName({ scripts }: Manifest, name: string, what: string): string {
  const script = scripts?.[name];
  return mayOverwrite("scripts", script) || String(script).includes(what) ? name : `etask:${name}`;
}

/** Whether the project's tsconfig.json leaves imports to a bundler. */
async function usesBundler(folder: string): Promise<boolean> {
  const path = join(folder, "tsconfig.json");
  const { parseTsconfig } = await import("get-tsconfig");
  let tsconfig: TsConfigJson;
  try {
    tsconfig = parseTsconfig(path);
  } catch {
    // It may extend a file that is not installed or generated yet.
    tsconfig = looseJsonAt(path);
  }
  return /^bundler$/i.test(String(tsconfig.compilerOptions?.moduleResolution));
}

function stemOf(path: string): string {
  return join(path).replace(/\.\w+$/, "");
}

function usesTypeScript(
  names: readonly string[],
  { dependencies, devDependencies }: Manifest,
): boolean {
  const packages = { ...dependencies, ...devDependencies };
  return "typescript" in packages || names.some((name) => TYPESCRIPT.test(name));
}

/** Whether a member of package.json is missing, or was written by `etask init`. */
function mayOverwrite(group: Member[0], value: string | undefined): boolean {
  return value === undefined || (group === "scripts" && OWN_SCRIPT.test(value));
}

/**
 * Chooses the extension and syntax of the new files. In a CommonJS project without a bundler,
 * `.mts` or `.mjs` marks them as ES modules. `configured` says that a tsconfig.json exists.
 */
function styleOf(
  typescript: boolean,
  module: boolean,
  isBundled: boolean,
  configured: boolean,
): ProjectStyle {
  const before = module || isBundled ? "" : "m";
  const extension = `${before}${typescript ? "ts" : "js"}`;
  return {
    typescript,
    extension,
    // Every tsconfig.json accepts imports ending in `.js`. The one we write also accepts `.ts`.
    imported: configured ? `${before}js` : extension,
    awaits: module || !typescript,
  };
}

/**
 * The paths of the task file and the producer. If exactly one of the usual names exists, it is the
 * user's own file, so both get the prefix `etask-`. If both exist, they are assumed to be from an
 * earlier run.
 */
function freePaths(folder: string, code: string, extension: string): readonly [string, string] {
  const pathOf = (name: string) => `${code}${name}.${extension}`;
  const [tasks, producer] = [pathOf("tasks"), pathOf("producer")];
  const [hasTasks, hasProducer] = [tasks, producer].map((path) => existsSync(join(folder, path)));
  if (hasTasks === hasProducer) return [tasks, producer];
  return [pathOf("etask-tasks"), pathOf("etask-producer")];
}

/**
 * The packages that `npm install` must fetch before the programs run. If npm installed etask, none
 * is missing; if etask is linked to a clone, only etask itself is there.
 */
async function missingPackages(
  folder: string,
  manifest: Manifest,
  typescript: boolean,
): Promise<readonly Member[]> {
  const missing: Member[] = [];
  if (!isInstalled(folder, manifest, "etask")) {
    missing.push(["dependencies", "etask", await sourceOfThis(folder)]);
  }
  for (const name of typescript ? ["tsx", "@types/node"] : []) {
    if (isInstalled(folder, manifest, name)) continue;
    missing.push(["devDependencies", name, await rangeOf(name)]);
  }
  return missing;
}

/** Adds the default store to `.gitignore`. */
function withStoreIgnored(before = "node_modules/\n"): string {
  if (/^\/?\.etask\/?\s*$/m.test(before)) return before;
  const eol = before.includes("\r\n") ? "\r\n" : "\n";
  return `${before}${/[^\n]$/.test(before) ? eol : ""}.etask/${eol}`;
}

/** Computes all texts before it writes the first file. */
async function write(
  folder: string,
  files: Readonly<Record<string, FileUpdate>>,
): Promise<InitReport["files"]> {
  const made = await Promise.all(
    Object.entries(files).map(async ([path, wanted]) => {
      const before = await textOf(folder, path);
      return { path, before, after: wanted(before) };
    }),
  );
  for (const { path, before, after } of made) {
    if (after !== before) await writeFile(join(folder, path), after);
  }
  return Object.fromEntries(
    made.map(({ path, before, after }) => {
      const changed = before === undefined ? "created" : "changed";
      return [path, after === before ? "kept" : changed];
    }),
  );
}

async function namesIn(folder: string): Promise<readonly string[]> {
  try {
    await mkdir(folder, { recursive: true });
    return await readdir(folder);
  } catch (error) {
    throw new InvalidOptionsError(`Cannot create or read the folder ${folder}: ${error}.`, {
      cause: error,
    });
  }
}

/** The decoded text of a file, or `undefined` if it does not exist. */
async function textOf(folder: string, name: string): Promise<string | undefined> {
  const path = join(folder, name);
  return existsSync(path) ? decodeText(path, await readFile(path)) : undefined;
}
