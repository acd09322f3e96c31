import { expect, test } from "vitest";
import { filesIn, textOf } from "../../repo/tidy/files.ts";

// TypeScript 6.0 forgot to rewrite `import("./x.ts")` in a function that has a `using` declaration.
// From the sources everything worked then; the compiled program did not find its own files.
test("compiled: no import names a source file", () => {
  const wrong = filesIn("dist", /\.js$/).flatMap((path) => {
    const imports = textOf(path).matchAll(/(?:from |import\()["'](\.[^"']*\.ts)["']/g);
    return [...imports].map(([, target]) => `${path} imports ${target}`);
  });
  expect(wrong).toEqual([]);
});

// An error says its name by its class, and what joins modules renames a class that meets its like.
test("compiled: every class has the name that its source gave it", () => {
  const classes = (folder: string, declared: RegExp) =>
    new Set(
      filesIn(folder, /(?<!\.test)\.[jt]s$/).flatMap((path) =>
        [...textOf(path).matchAll(declared)].map(([, name = ""]) => name),
      ),
    );
  const written = classes("src", /\bclass (\w+)/g);
  const compiled = classes("dist", /^(?:var |let |const )?(\w+) = class\b/gm);
  expect(compiled.size).toBeGreaterThan(100);
  expect([...compiled].filter((name) => !written.has(name))).toEqual([]);
});
