/**
 * Loads modules of this repository from edited sources.
 *
 * A process compiles each file once, to a CommonJS function, so a known bug only compiles the files
 * that it edits. Each load calls these functions again: an edited constant reaches everything that
 * is derived from it, and no module keeps its state from an earlier bug.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { compileFunction } from "node:vm";
import { transformSync } from "esbuild";
import { ROOT } from "../bundle.ts";

type Exports = Record<string, unknown>;
type CompiledModule = (module: { exports: Exports }, require: (name: string) => unknown) => void;

const requirePackage = createRequire(ROOT);
const originals = new Map<string, CompiledModule>();

/** The exports of `entry`. `sources` replaces the text of files, by their absolute paths. */
export function loadEdited(entry: string, sources: ReadonlyMap<string, string>): Exports {
  const edited = new Map([...sources].map(([path, text]) => [path, compile(path, text)]));
  const modules = new Map<string, { exports: Exports }>();

  function load(path: string): Exports {
    const loaded = modules.get(path);
    if (loaded) return loaded.exports;
    const module = { exports: {} };
    modules.set(path, module);
    const evaluate = edited.get(path) ?? original(path);
    evaluate(module, (name) =>
      name.startsWith(".") ? load(join(dirname(path), name)) : requirePackage(name),
    );
    // Values are faster to read than esbuild's getters, and no module reassigns an export.
    module.exports = { ...module.exports };
    return module.exports;
  }

  return load(join(ROOT, entry));
}

function original(path: string): CompiledModule {
  const compiled = originals.get(path) ?? compile(path, readFileSync(path, "utf8"));
  originals.set(path, compiled);
  return compiled;
}

function compile(path: string, source: string): CompiledModule {
  const { code } = transformSync(source, {
    sourcefile: path,
    loader: "ts",
    format: "cjs",
    target: "node26",
    // Turns `import()` into `require`, so that it finds the edited files too.
    supported: { "dynamic-import": false },
    define: { "import.meta.url": JSON.stringify(pathToFileURL(path).href) },
    tsconfigRaw: { compilerOptions: { alwaysStrict: true, verbatimModuleSyntax: true } },
  });
  const filename = `${path} (compiled)`;
  return compileFunction(code, ["module", "require"], { filename }) as CompiledModule;
}
