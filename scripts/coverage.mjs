// The report of `npm test -- --coverage`: the share of the lines of src/ that the tests have run,
// and what each test file adds to it. Lines are those of the compiled modules, which have no types.
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { ROOT, say } from "./setup.mjs";

const MODULES = ".cache/modules/";
/** Blank lines, comments, imports, and brackets alone. */
const NO_CODE = /^\s*($|\/\/|\/?\*|import |export .* from |[\])};,]+$)/;

/** Reads what test/support/coverage.ts has written into `folder`, and prints the result. */
export function reportCoverage(folder) {
  const { total, files } = readCoverage(folder);
  const runs = new Map();
  for (const { lines } of files) {
    for (const line of lines) runs.set(line, (runs.get(line) ?? 0) + 1);
  }
  const rows = files
    .sort((one, other) => other.cpuMs - one.cpuMs)
    .map(({ file, cpuMs, lines }) => {
      const own = lines.filter((line) => runs.get(line) === 1);
      return `${Math.round(cpuMs)}\t${own.length}\t${file}\n`;
    });
  const table = join(folder, "files.tsv");
  writeFileSync(table, ["CPU ms\tlines that no other file runs\tfile\n", ...rows].join(""));
  const percent = ((100 * runs.size) / total).toFixed(1);
  say(`coverage: ${runs.size} of ${total} lines (${percent} %); see ${relative(ROOT, table)}`);
}

/** The number of lines of code, and for each test file the lines that it has run. */
export function readCoverage(folder) {
  const modules = readModules();
  const files = readdirSync(folder)
    .filter((name) => name.endsWith(".json"))
    .map((name) => {
      const { file, cpuMs, scripts } = JSON.parse(readFileSync(join(folder, name), "utf8"));
      const lines = scripts.flatMap(({ url, functions }) =>
        linesRun(modules.get(url.split(MODULES)[1]) ?? [], functions),
      );
      return { file, cpuMs, lines };
    });
  return { total: [...modules.values()].flat().length, files };
}

/** The lines of code of each module, with the offsets of their first characters. */
function readModules() {
  const names = readdirSync(join(ROOT, "src"), { recursive: true })
    .filter((name) => /(?<!\.test|\.d)\.ts$/.test(name))
    .map((name) => name.replace(/ts$/, "js"));
  const linesOf = (name) =>
    [...readFileSync(join(ROOT, MODULES, name), "utf8").matchAll(/\S.*/g)]
      .filter(([text]) => !NO_CODE.test(text))
      .map(({ index }) => ({ id: `${name}:${index}`, offset: index }));
  return new Map(names.map((name) => [name, linesOf(name)]));
}

/** V8 lists outer ranges before inner ones, so the last range that contains a line decides. */
function linesRun(lines, functions) {
  const ranges = functions.flatMap((each) => each.ranges);
  const hasRun = ({ offset }) =>
    ranges.findLast((range) => range.startOffset <= offset && offset < range.endOffset)?.count > 0;
  return lines.filter(hasRun).map(({ id }) => id);
}
