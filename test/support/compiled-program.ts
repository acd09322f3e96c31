import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { sourceOf } from "../../scripts/build.mjs";
import { ROOT } from "../../scripts/setup.mjs";

const FOLDER = join(ROOT, ".cache", "programs");

/**
 * Compiles a program of the tests, or a module of tasks; returns its path. Node starts it at once,
 * while each process would otherwise load hundreds of sources and strip their types. In it,
 * `import.meta.url` is where its source stands.
 *
 * What it imports of the package's own modules (`src/index.ts` and the like) is the package, as for
 * users. Anything else of `src/` becomes part of it, with classes of its own: an error that the
 * package throws is no instance of a class from there.
 */
export function compiledProgram(source: URL): string {
  const path = fileURLToPath(source);
  const outfile = join(FOLDER, relative(ROOT, path).replace(/[/\\]/g, "-").replace(/ts$/, "mjs"));
  const { outputFiles } = buildSync({
    entryPoints: [path],
    outfile,
    write: false,
    bundle: true,
    format: "esm",
    platform: "node",
    target: "node26",
    packages: "external",
    external: [...packageModules(), join(ROOT, "scripts", "*")],
    define: { "import.meta.url": JSON.stringify(source.href) },
  });
  const text = outputFiles[0]?.text ?? "";
  mkdirSync(FOLDER, { recursive: true });
  // Another worker of the test runner may be about to start the same program.
  const work = `${outfile}.${process.pid}`;
  const built = text.replace(/"((?:\.\.\/)+)src\/([^"]+)\.ts"/g, '"$1dist/$2.js"');
  writeFileSync(work, built.replaceAll("../dist/kinds/", "../dist/tasks/"));
  renameSync(work, outfile);
  return outfile;
}

/** The sources of what users can import. */
function packageModules(): string[] {
  const { exports } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  const targets = Object.values<{ default?: string }>(exports).flatMap(
    (each) => each.default ?? [],
  );
  return targets.map((path) =>
    join(ROOT, "src", sourceOf(path.slice("./dist/".length)).replace(/js$/, "ts")),
  );
}
