// Compiles src/ to dist/: `npm run build`, or `node scripts/build.mjs --if-stale`.
//
// Each source file becomes a module in .cache/modules, which tests may inspect. The package
// contains them bundled into a few files: Node needs a millisecond for each file that it loads, and
// every command, thread and process would load hundreds.
import { existsSync } from "node:fs";
import {
  appendFile,
  chmod,
  cp,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  utimes,
  writeFile,
} from "node:fs/promises";
import { basename, dirname, join, posix, relative, resolve, sep } from "node:path";
import {
  ensureInstalled,
  isMain,
  modifiedMs,
  Refusal,
  ROOT,
  runMain,
  runModule,
  say,
} from "./setup.mjs";

/** @import { Plugin } from "esbuild" */
/** @typedef {{ default?: string, require?: string, types?: { default: string } }} Export */

const STAMP = "dist/.built";
const MODULES = ".cache/modules";
/** The entry modules of the threads that run only our own code; see src/base/thread.ts. */
const THREADS = [
  "coordination/lease-thread.js",
  "probe/probe-thread.js",
  "store/embedded/writer-thread.js",
  "worker/isolation/runner-guard.js",
];
/** These load the user's tasks, so they share modules with the "etask" that those import. */
const RUNNERS = ["worker/isolation/runner-process.js", "worker/isolation/runner-thread.js"];
const ENTRIES = [...THREADS, ...RUNNERS];
const PROGRAM = "cli/main.js";
/**
 * Entries that do not load "etask" first: one is for browsers, one must start its guard, and the
 * command must turn on the compile cache.
 */
const LIGHT = ["client/index.js", "worker/isolation/runner-process.js", PROGRAM];
const SHEBANG = "#!/usr/bin/env node\n";
const PAGE = "dashboard/page";
const OWN_IMPORT = /\bimport\("(\.[^"]+)"\)/g;
/** How the compiler writes an `import()` whose argument is no literal. */
const COMPUTED_IMPORT = /\bimport(?=\(__rewriteRelativeImportExtension)/g;
const ANY_LOADER = "(url) => import(/* webpackIgnore: true */ url)";
const UNBUILT = 'etask is not built: run "npm run build" in its folder';

/**
 * The path below `src/` of a path below `dist/`: the package publishes `kinds/` as `tasks/`.
 * @param {string} path
 */
export function sourceOf(path) {
  return path.replace(/^tasks\//, "kinds/");
}

/** Compiles, unless `dist/` is newer than all of its sources. */
export async function buildIfStale() {
  if (await stale()) await build();
}

/**
 * Compiles into new folders, which replace the old ones once they are complete.
 *
 * Types are not checked, which would take twice as long; `npm run types` does that.
 *
 * @throws Refusal when the compiler finds errors; `dist/` stays as it was.
 */
export async function build() {
  const startedAt = new Date();
  const work = `dist.${process.pid}`;
  const modules = `${MODULES}.${process.pid}`;
  say("Building dist/");
  try {
    const args = ["-p", "tsconfig.build.json", "--noCheck", "--outDir", modules];
    const code = await runModule("typescript/bin/tsc", args);
    if (code !== 0) throw new Refusal("The build failed; the compiler's errors are above.");
    await copyFiles("src", modules, (name) => !/(?<!\.d)\.ts$|\.js$|\.proto$|\.md$/.test(name));
    await copyFiles(modules, work, (name) => !/\.js(\.map)?$/.test(name));
    await joinModules(modules, work);
    await moveDynamicImports(join(ROOT, work, "parts"));
    await buildPage(join(work, PAGE));
    // Threads share nothing with other modules, and start faster as separate bundles.
    for (const path of ["parts", PAGE, ...ENTRIES]) {
      await cp(join(ROOT, work, path), join(ROOT, modules, path), { recursive: true });
    }
    await arrangeTypes(work);
    await writeDoors(work);
    await writeTraced(work);
    await chmod(join(ROOT, work, PROGRAM), 0o755).catch(ignoreMissing);
    await stamp(join(ROOT, work), startedAt);
    await replace(modules, MODULES);
    await replace(work, "dist");
  } finally {
    for (const folder of [work, modules]) {
      await rm(join(ROOT, folder), { recursive: true, force: true });
    }
  }
}

/**
 * What the declarations of an entry need besides their own, by their path in package.json.
 * @param {string} types
 */
export function linksOf(types) {
  // These are module specifiers, which have forward slashes on Windows too.
  const entry = posix.relative("dist", types);
  if (entry === "index.d.ts") return "";
  /** @param {string} path */
  const to = (path) => posix.relative(posix.dirname(entry), path).replace(/\.d\.ts$/, ".js");
  // In a user's declarations, the compiler can name only the exports of entries that it has loaded.
  const main = `export type {} from "${to("index.d.ts")}";\n`;
  const source = sourceOf(entry);
  return source === entry ? main : `export * from "${to(source)}";\n${main}`;
}

/**
 * Gives each export its declarations, and removes those that none refers to, directly or not.
 * @param {string} work
 */
async function arrangeTypes(work) {
  const folder = join(ROOT, work);
  const { exports } = await readManifest();
  const entries = Object.values(exports).flatMap(({ types }) => types?.default ?? []);
  for (const entry of entries) {
    await appendFile(join(folder, relative("dist", entry)), linksOf(entry));
  }
  const used = new Set(entries.map((path) => join(folder, relative("dist", path))));
  for (const path of used) {
    const text = await readFile(path, "utf8");
    // Editors strike these out and list them last.
    await writeFile(path, text.replaceAll("@internal", "@deprecated Internal."));
    for (const [, target] of text.matchAll(/(?:from |import[ (])"(\.[^"]+)\.[jt]s"/g)) {
      const found = join(dirname(path), `${target}.d.ts`);
      // Examples in comments import files that do not exist.
      if (existsSync(found)) used.add(found);
    }
  }
  for (const name of await readdir(folder, { recursive: true })) {
    if (name.endsWith(".d.ts") && !used.has(join(folder, name))) await rm(join(folder, name));
  }
}

/**
 * Code shared by several entries is placed in `parts/`. Threads get their own copies.
 * @param {string} modules
 * @param {string} work
 */
async function joinModules(modules, work) {
  const { build } = await import("esbuild");
  const { exports, bin } = await readManifest();
  const targets = [...Object.values(exports).map((each) => each.default), ...Object.values(bin)];
  const entries = targets.flatMap((path) => path?.slice("./dist/".length) ?? []);
  /** @type {(paths: string[], ...plugins: Plugin[]) => Promise<unknown>} */
  const bundle = (paths, ...plugins) =>
    build({
      absWorkingDir: ROOT,
      entryPoints: paths.map((path) => ({
        in: join(ROOT, modules, sourceOf(path)),
        out: path.replace(/\.js$/, ""),
      })),
      outdir: work,
      bundle: true,
      splitting: true,
      chunkNames: "parts/[hash]",
      format: "esm",
      platform: "node",
      target: "node26",
      packages: "external",
      // The maps are for our own tools, and are not packed. No file refers to its map, because a
      // process that has source maps enabled, as under tsx, would keep them all in memory.
      sourcemap: "external",
      logLevel: "warning",
      plugins: [...plugins, withoutDocComments],
    });
  await bundle([...entries, ...RUNNERS], withMainEntry(join(ROOT, modules)));
  await bundle(THREADS);
}

/**
 * Keeps what "etask" imports in one part. esbuild makes a part for each set of entries that reach a
 * module, which would be about 80 files, and would double the time to load them. So every entry and
 * every target of `import()` is wrapped in a module that imports "etask" first.
 * @param {string} folder
 */
function withMainEntry(folder) {
  const unwrapped = ["index.js", ...LIGHT].map((path) => join(folder, path));
  const name = "with-main-entry";
  /** @type {Plugin["setup"]} */
  const setup = (bundler) => {
    bundler.onResolve({ filter: /\.js$/ }, ({ kind, path, resolveDir }) => {
      if (kind !== "entry-point" && kind !== "dynamic-import") return undefined;
      const target = resolve(resolveDir, path);
      if (unwrapped.includes(target) || !existsSync(target)) return undefined;
      return { namespace: name, path: relative(folder, target).replaceAll(sep, "/") };
    });
    bundler.onLoad({ filter: /./, namespace: name }, async ({ path }) => {
      const hasDefault = /^export default /m.test(await readFile(join(folder, path), "utf8"));
      const lines = [
        'import "./index.js";',
        `export * from "./${path}";`,
        hasDefault ? `export { default } from "./${path}";` : "",
      ];
      return { contents: lines.join(" "), resolveDir: folder };
    });
  };
  return { name, setup };
}

/**
 * Moves the `import()` calls of each file into a small file beside it. tsx rewrites every file that
 * has such a call, with a new source map, which for ours would cost a process 100 MiB.
 * @param {string} folder
 */
async function moveDynamicImports(folder) {
  for (const name of (await readdir(folder)).filter((each) => each.endsWith(".js"))) {
    const text = await readFile(join(folder, name), "utf8");
    /** @type {string[]} */
    const loaders = [];
    /** @param {string} loader */
    const call = (loader) => `$i${loaders.push(loader)}`;
    // Lines and columns stay, for the source map.
    const moved = text
      .replace(OWN_IMPORT, (all, path) => `${call(ownLoader(path))}()`.padEnd(all.length))
      .replace(COMPUTED_IMPORT, (all) => call(ANY_LOADER).padEnd(all.length));
    if (loaders.length === 0) continue;
    const names = loaders.map((_loader, index) => `$i${index + 1}`);
    const small = name.replace(/\.js$/, "-imports.js");
    const exports = loaders.map((loader, index) => `export const ${names[index]} = ${loader};\n`);
    await writeFile(join(folder, small), isCommonJsText(small) + exports.join(""));
    const imports = `import { ${names.join(", ")} } from "./${small}";\n`;
    await writeFile(join(folder, name), moved + imports);
  }
}

/**
 * In a CommonJS program, tsx compiles our files to CommonJS. `import()` would then load a second
 * copy of etask as ES modules, with other classes and other state.
 * @param {string} path
 */
function ownLoader(path) {
  return `async () => isCommonJs ? module.require("${path}") : import("${path}")`;
}

/**
 * True only if Node runs this very file as CommonJS: not in a bundle, nor in a test runner.
 * @param {string} file
 */
function isCommonJsText(file) {
  return `const isCommonJs = typeof module === "object" && module?.constructor?.name === "Module" &&
  module.filename?.endsWith("${file}");\n`;
}

/**
 * The declarations and source maps have them already. Line numbers stay, for the source maps.
 * @type {Plugin}
 */
const withoutDocComments = {
  name: "without-doc-comments",
  setup: (bundler) =>
    bundler.onLoad({ filter: /\.js$/ }, async ({ path }) => {
      const text = await readFile(path, "utf8");
      /** @param {string} comment */
      const blank = (comment) => comment.replace(/[^\n]/g, " ");
      return { contents: text.replace(/^ *\/\*\*[\s\S]*?\*\//gm, blank) };
    }),
};

/**
 * The dashboard's page for browsers: one script, one style sheet, and chunks that are loaded later.
 * @param {string} folder
 */
async function buildPage(folder) {
  const { build: bundle } = await import("esbuild");
  const { metafile } = await bundle({
    absWorkingDir: ROOT,
    entryPoints: { main: "web/main.tsx", style: "web/style.css" },
    metafile: true,
    outdir: folder,
    bundle: true,
    minify: true,
    splitting: true,
    format: "esm",
    target: ["chrome123", "firefox120", "safari17.5"],
    entryNames: "[name]-[hash]",
    chunkNames: "part-[hash]",
    jsx: "automatic",
    jsxImportSource: "preact",
    tsconfigRaw: "{}",
    legalComments: "none",
    logLevel: "warning",
  });
  // For web pages without a bundler.
  await bundle({
    absWorkingDir: ROOT,
    entryPoints: ["src/client/follow-task.ts"],
    outdir: folder,
    ...{ bundle: true, minify: true, format: "esm", target: "es2022", logLevel: "warning" },
  });
  const files = await readdir(join(ROOT, folder));
  const page = await readFile(join(ROOT, "web", "index.html"), "utf8");
  const main = Object.values(metafile.outputs).find((each) => each.entryPoint === "web/main.tsx");
  // What the script shares with its later chunks; the browser fetches both at the same time.
  const shared = main?.imports.find(({ kind }) => kind === "import-statement");
  if (!shared) throw new Error("The page's script has no shared chunk.");
  const named = page
    // The comments of the inline script are for us, not for every browser.
    .replace(/^ *\/\/.*\n/gm, "")
    .replace("shared.js", basename(shared.path))
    .replace(
      /assets\/(main\.js|style\.css)/g,
      (_all, name) => `assets/${files.find((file) => matches(file, name))}`,
    );
  await writeFile(join(ROOT, folder, "index.html"), named);
  await cp(join(ROOT, "web", "icon.svg"), join(ROOT, folder, "icon.svg"));
}

/**
 * @param {string} file
 * @param {string} name
 */
function matches(file, name) {
  const [stem, ending] = name.split(".");
  return file.startsWith(`${stem}-`) && file.endsWith(`.${ending}`);
}

/**
 * @param {string} work
 * @param {string} folder
 */
async function replace(work, folder) {
  await rm(join(ROOT, folder), { recursive: true, force: true });
  await rename(join(ROOT, work), join(ROOT, folder));
}

/**
 * Puts placeholder modules into `dist/` whose error says what to do. Node resolves imports before
 * it runs anything, so the placeholder imports a package whose name is the message: whoever loads
 * etask reads that there is no such package.
 */
export async function explainUnbuilt() {
  const { exports, bin } = await readManifest();
  const modules = Object.values(exports).flatMap(({ default: module }) => module ?? []);
  /** @type {[path: string, text: string][]} */
  const texts = modules.map((path) => [path, `import '${UNBUILT}';\n`]);
  const program = `${SHEBANG}console.error('${UNBUILT}');\nprocess.exitCode = 1;\n`;
  for (const path of Object.values(bin)) texts.push([path, program]);
  for (const [path, text] of texts) {
    await mkdir(dirname(join(ROOT, path)), { recursive: true });
    await writeFile(join(ROOT, path), text, { mode: 0o755 });
  }
}

/** @returns {Promise<{ exports: Record<string, Export>, bin: Record<string, string> }>} */
async function readManifest() {
  return JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
}

/**
 * Creates a `.cjs` file beside each module of the package, for `require()` in environments that
 * cannot load ES modules by it: Jest, which has its own module loader, and TypeScript with
 * `"module": "node16"`. Node and bundlers use the module itself.
 * @param {string} work
 */
async function writeDoors(work) {
  const { exports } = await readManifest();
  // Code that runs in the main context can use Node's own loader, even from within Jest.
  const node = 'require("node:vm").runInThisContext("process").getBuiltinModule("node:module")';
  for (const { require: door } of Object.values(exports)) {
    if (door === undefined) continue;
    const path = join(ROOT, work, door.slice("./dist/".length));
    await writeFile(path, `module.exports = ${node}.createRequire(__filename)("./index.js");\n`);
    const types = '// @ts-ignore Node can require it.\nexport * from "./index.js";\n';
    await writeFile(path.replace(/\.cjs$/, ".d.cts"), types);
  }
}

/**
 * Lists the files that etask finds at run time, for tools that deploy only what a program is seen
 * to load, as Next does with `output: "standalone"`. The list is never run. Such tools resolve
 * "#traced" of package.json to it; bundlers, which must leave these files alone, to an empty file.
 * @param {string} work
 */
async function writeTraced(work) {
  // biome-ignore lint/suspicious/noTemplateCurlyInString: source text, which tracers evaluate
  const native = "@lmdb/lmdb-${os.platform()}-${os.arch()}";
  const libraries = ["", ".glibc", ".musl"].map((libc) => `${native}/node.napi${libc}.node`);
  const lines = [
    "// Never run: tells file tracers, such as that of Next, what etask loads at run time.",
    ...["fs", "os", "path"].map((name) => `const ${name} = require("node:${name}");`),
    ...ENTRIES.map((path) => `require("./${path}");`),
    'require("dotenv");',
    'require("lmdb");',
    'try { require("pg"); } catch {}',
    // LMDB's dictionary and native library, each in two ways: Turbopack evaluates
    // `require.resolve`, but the tracer of `next build --webpack` needs the files by name.
    'fs.readFileSync(path.join(path.dirname(require.resolve("lmdb")), "../dict/dict.txt"));',
    'fs.readFileSync(path.join(__dirname, "../../lmdb/dict/dict.txt"));',
    `try { fs.readdirSync(path.dirname(require.resolve(\`${native}\`))); } catch {}`,
    ...[native, ...libraries].map((name) => `try { require(\`${name}\`); } catch {}`),
    `fs.readdirSync(path.join(__dirname, "${PAGE}"));`,
    'fs.readFileSync(path.join(__dirname, "base/package-folder.d.ts"));',
  ];
  await writeFile(join(ROOT, work, "traced.cjs"), `${lines.join("\n")}\n`);
  await writeFile(join(ROOT, work, "untraced.cjs"), "");
  await appendFile(join(ROOT, work, "index.js"), '() => import("#traced");\n');
}

/**
 * Dated back to the start, so that changes made during the build do not count as built.
 * @param {string} folder
 * @param {Date} startedAt
 */
async function stamp(folder, startedAt) {
  const path = join(folder, ".built");
  await writeFile(path, "");
  await utimes(path, startedAt, startedAt);
}

async function stale() {
  if (!existsSync(join(ROOT, MODULES))) return true;
  const builtMs = modifiedMs(STAMP);
  // Includes folders: deleting a file changes only its folder.
  const paths = (await readdir(join(ROOT, "src"), { recursive: true })).map((each) =>
    join("src", each),
  );
  const page = (await readdir(join(ROOT, "web"), { recursive: true })).map((each) =>
    join("web", each),
  );
  const settings = ["tsconfig.json", "tsconfig.build.json", "package-lock.json"];
  const sources = [...settings, "src", ...paths, "web", ...page];
  return sources.some((path) => !path.endsWith(".test.ts") && modifiedMs(path) > builtMs);
}

/**
 * @param {string} from
 * @param {string} to
 * @param {(name: string) => boolean} wanted
 */
async function copyFiles(from, to, wanted) {
  const entries = await readdir(join(ROOT, from), { recursive: true, withFileTypes: true });
  for (const entry of entries) {
    if (!entry.isFile() || !wanted(entry.name)) continue;
    const path = join(entry.parentPath, entry.name);
    const target = join(ROOT, to, relative(join(ROOT, from), path));
    await mkdir(dirname(target), { recursive: true });
    await cp(path, target);
  }
}

/** @param {NodeJS.ErrnoException} error */
function ignoreMissing(error) {
  if (error.code !== "ENOENT") throw error;
}

if (isMain(import.meta.url)) {
  await runMain(async () => {
    await ensureInstalled();
    if (process.argv.includes("--if-stale")) await buildIfStale();
    else await build();
  });
}
