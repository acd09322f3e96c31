// Selects the files of `npm test -- --long`, so that it does not repeat the quick run.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ROOT } from "./setup.mjs";

// The quick run installs neither a browser nor PostgreSQL.
const LONG_FILE = /\.(long|browser)\.test\.ts$/;
const SCALES = /\/(extent|postgres-server)\.ts"|tags: "long"/;

/** The test files that do more at full size than in the quick run. */
export function filesWithLongTests() {
  return ["src", "test"]
    .flatMap(testFilesIn)
    .filter((path) => LONG_FILE.test(path) || scales(path));
}

function testFilesIn(folder) {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory() && entry.name !== "node_modules") return testFilesIn(path);
    return path.endsWith(".test.ts") ? [path] : [];
  });
}

/** Whether the file, or a helper that it imports, uses `extent`, the tag or PostgreSQL. */
function scales(file) {
  const reached = new Set([file]);
  for (const path of reached) {
    const text = readFileSync(join(ROOT, path), "utf8");
    if (SCALES.test(text)) return true;
    for (const [, target] of text.matchAll(/from "(\.[^"]+\.ts)"/g)) {
      const helper = join(dirname(path), target);
      if (helper.startsWith("test/") && existsSync(join(ROOT, helper))) reached.add(helper);
    }
  }
  return false;
}
