/**
 * Sets up etask in a folder with as few changes as possible.
 *
 * A folder without code becomes a TypeScript package of ES modules. Any other keeps its language,
 * its module system and its `src/`. No file is overwritten: `package.json` and `.gitignore` get
 * missing entries, all other existing files stay as they are.
 *
 * `node` runs the new programs, unless the project's tsconfig.json demands imports that only a
 * compiler resolves. Then tsx does.
 */

import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { parseTsconfig, type TsConfigJson } from "get-tsconfig";
import { InvalidOptionsError } from "../base/errors.ts";
import { decodeText } from "../base/text/decode-text.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { USUAL_ENV_FILES } from "../store/project-store.ts";
import { hasCode } from "./has-code.ts";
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
import { type ProjectStyle, producerFile, taskFile, tsconfigFile } from "./starter-files.ts";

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

const TYPESCRIPT = /^tsconfig.*\.json$|\.[cm]?tsx?$/;
/**
 * Scripts that an earlier `etask init` wrote, perhaps for the other language, such as
 * `etask worker --app src/tasks.ts` or `tsx --import etask/env producer.mts`.
 */
const GENERATED_SCRIPT =
  /^etask worker$|^(etask worker --app|node|tsx) (--import etask\/env )?(src\/)?(etask-)?(tasks|producer)\.m?[jt]s$/;

/**
 * Writes a task, a program that enqueues it, and what they need. It installs nothing.
 *
 * @param language by default it follows from the existing files
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the folder cannot be created, or has a file
 *   that cannot be read.
 */
export async function initProject(where: string, language?: "ts" | "js"): Promise<InitReport> {
  const folder = resolve(where);
  const project = await inspectProject(folder, language);
  const { packageText, manifest, isNew, recordedApp, sourceDir, style } = project;
  const { typescript } = style;
  const [tasksPath, producerPath] = freePaths(folder, sourceDir, style.extension);

  // The task file becomes the project's app module unless `package.json` names another. The
  // extension is ignored, because an earlier `etask init` may have used the other language.
  const isTheApp = stemOf(recordedApp ?? tasksPath) === stemOf(tasksPath);
  const runWorker = isTheApp ? "etask worker" : `etask worker --app ${tasksPath}`;
  const runWith = (runner: string) => `${runner} --import etask/env ${producerPath}`;
  // A producer that has run with tsx may have come to depend on it.
  const usedTsx = Object.values(manifest.scripts ?? {}).includes(runWith("tsx"));
  const needsTsx = usedTsx || style.imported !== style.extension;
  const runProducer = runWith(needsTsx ? "tsx" : "node");
  const scripts: readonly Member[] = [
    ["scripts", scriptName(manifest, "worker", runWorker), runWorker],
    ["scripts", scriptName(manifest, "producer", producerPath), runProducer],
  ];
  const tools = [...(needsTsx ? ["tsx"] : []), ...(typescript ? ["@types/node"] : [])];
  const missing = await missingPackages(folder, manifest, tools);
  const members = [...scripts, ...missing];
  const wanted = members.filter(([group, name]) => mayOverwrite(group, manifest[group]?.[name]));
  const files: Readonly<Record<string, FileUpdate>> = {
    [tasksPath]: (before) => before ?? taskFile(style),
    [producerPath]: (before) => before ?? producerFile(style, tasksPath.slice(sourceDir.length)),
    ...(typescript && { "tsconfig.json": (before) => before ?? tsconfigFile(isNew) }),
    "package.json": () => {
      let text = isNew ? withMember(packageText, ["type"], "module") : packageText;
      for (const [group, name, value] of wanted) text = withMember(text, [group, name], value);
      if (isTheApp) text = withMember(text, ["etask", "app"], tasksPath);
      // Add env files only to a new setup. In an existing one they could select another store.
      return recordedApp ? text : withMember(text, ["etask", "envFiles"], USUAL_ENV_FILES);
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

/** Reads what the folder has, and chooses the extension and syntax of the new files. */
async function inspectProject(folder: string, language: "ts" | "js" | undefined) {
  const names = await namesIn(folder);
  const packageText = (await textOf(folder, "package.json")) ?? "{}\n";
  const manifest = parseJson("package.json", packageText) as Manifest;
  const scripts = Object.values(manifest.scripts ?? {});
  // The script of a command may have no extension.
  const isNew = !("bin" in manifest || (await hasCode(folder, scripts)));
  const typescript = language ? language === "ts" : isNew || usesTypeScript(names, manifest);
  const recordedApp = recordedModuleOf(manifest, "package.json");
  const isEsm = isNew || manifest.type === "module";
  const sourceDir = names.includes("src") ? "src/" : "";

  // In a CommonJS project, `.mts` or `.mjs` marks the files as ES modules. But a bundler cannot
  // resolve an import without an extension to an `.mts` file, so a bundled project gets `.ts`
  // files, unless an earlier run has already chosen `.mts`.
  const hasMts = recordedApp?.endsWith(".mts") || existsSync(join(folder, `${sourceDir}tasks.mts`));
  const options = compilerOptionsIn(folder);
  const isBundled = typescript && !hasMts && /^bundler$/i.test(String(options.moduleResolution));
  const [ts, js] = isEsm || isBundled ? (["ts", "js"] as const) : (["mts", "mjs"] as const);
  const extension = typescript ? ts : js;
  // `node` needs an ES module that imports `.ts`. The tsconfig.json that we write accepts that;
  // others may accept only `.js`.
  const acceptsTs =
    !names.includes("tsconfig.json") ||
    options.allowImportingTsExtensions ||
    options.rewriteRelativeImportExtensions;
  const imported = acceptsTs && (isEsm || !isBundled) ? extension : js;
  const style: ProjectStyle = { typescript, extension, imported, awaits: isEsm || !typescript };
  return { packageText, manifest, isNew, recordedApp, sourceDir, style };
}

/**
 * Returns `name`, or `etask:NAME` if the project uses `name` for a script that does not run `what`.
 */
function scriptName({ scripts }: Manifest, name: string, what: string): string {
  const script = scripts?.[name];
  return mayOverwrite("scripts", script) || String(script).includes(what) ? name : `etask:${name}`;
}

/** The options of the project's tsconfig.json, if it has one. */
function compilerOptionsIn(folder: string): TsConfigJson.CompilerOptions {
  const path = join(folder, "tsconfig.json");
  // It may extend a file that is not installed or generated yet.
  const tsconfig: TsConfigJson = unlessThrows(() => parseTsconfig(path)) ?? looseJsonAt(path);
  return tsconfig.compilerOptions ?? {};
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
  return value === undefined || (group === "scripts" && GENERATED_SCRIPT.test(value));
}

/**
 * The paths of the task file and the producer. If exactly one of the usual names exists, it is the
 * user's own file, so both get the prefix `etask-`. If both exist, they are assumed to be from an
 * earlier run.
 */
function freePaths(folder: string, sourceDir: string, extension: string): [string, string] {
  const pathOf = (name: string) => `${sourceDir}${name}.${extension}`;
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
  tools: readonly string[],
): Promise<readonly Member[]> {
  const missing: Member[] = [];
  if (!isInstalled(folder, manifest, "etask")) {
    missing.push(["dependencies", "etask", await sourceOfThis(folder)]);
  }
  for (const name of tools) {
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
  const updates = await Promise.all(
    Object.entries(files).map(async ([path, update]) => {
      const before = await textOf(folder, path);
      return { path, before, after: update(before) };
    }),
  );
  for (const { path, before, after } of updates) {
    if (after !== before) await writeFile(join(folder, path), after);
  }
  return Object.fromEntries(
    updates.map(({ path, before, after }) => {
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
