import { execFileSync, spawnSync } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { HANG_MS } from "../../support/hang.ts";
import { ROOT } from "../tidy/files.ts";

const COPIED = [
  ".gitignore",
  "scripts",
  "vitest.runner.ts",
  "test/support/coverage.ts",
  "test/support/cpu-time.ts",
  "test/support/guard-counter.ts",
];
/** One process runs the files in turn, the largest first. */
const CONFIG = `export default { cacheDir: ".cache/vite", test: {
  runner: "vitest.runner.ts", maxWorkers: 1, isolate: false, cache: false, testTimeout: 0,
  projects: [{ extends: true, test: { name: "long", include: ["src/*.test.ts"] } }],
} };`;

/** The text of a test file that logs its name, and then runs `body`. */
export function testFile(name: string, body = ""): string {
  return `
    import { appendFileSync, existsSync, readdirSync } from "node:fs";
    import { MissingProgram } from "../scripts/debian.mjs";
    import { test } from "vitest";
    test("${name}", async (context) => {
      appendFileSync("ran.log", "${name} ");
      ${body}
    });`;
}

/** A repository with our scripts, and with `files` in place of our sources and tests. */
export function createSmallRepo(files: Readonly<Record<string, string>>) {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "etask-ci-")));
  const read = (path: string) => readFileSync(join(folder, path), "utf8");
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  };
  for (const path of COPIED) cpSync(join(ROOT, path), join(folder, path), { recursive: true });
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
  write("package.json", '{ "type": "module" }');
  write("vitest.config.js", CONFIG);
  write("test/cpu-seconds.json", "{}");
  for (const [path, text] of Object.entries(files)) write(path, text);
  execFileSync("git", ["init", "--quiet"], { cwd: folder, stdio: "ignore" });

  /** Runs a script. `ran` has the names that were logged meanwhile. */
  function node(args: readonly string[], variables: Readonly<Record<string, string>> = {}) {
    write("ran.log", "");
    const env = { PATH: process.env.PATH, ...variables };
    const options = { cwd: folder, env, encoding: "utf8", timeout: HANG_MS } as const;
    const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
    const ran = read("ran.log").split(" ").filter(Boolean).sort();
    return { status, said: stdout + stderr, ran };
  }

  return { read, write, node, [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
}
