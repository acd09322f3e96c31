import { execFile, spawnSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { MissingProgram } from "../../../scripts/debian.mjs";
import { TAGGED } from "../../kinds.ts";
import { ROOT } from "../tidy/files.ts";

/** What touches the system most. */
const FILES = [
  "src/beat/clock-doubt.test.ts",
  "src/host/meter/cpu.test.ts",
  "src/host/meter/own-cpu.test.ts",
  "test/features/app/first-use.test.ts",
  "test/features/cli/store.long.test.ts",
  "test/stores/embedded/store.long.test.ts",
  "test/features/isolation/orphans.long.test.ts",
  "test/system/scenario/stop-signals.long.test.ts",
  "test/features/commands/command.test.ts",
  "test/features/commands/command-stop.long.test.ts",
];
/** All but one: on Linux, what a program opens as `/dev/stdin` is in `/proc`. */
const NAMES = "^(?!.*can open its input and output by their names)";
const MS_MAX = 600_000;

const fileOf = (name: string) => fileURLToPath(new URL(name, import.meta.url));

test("a Mac's tests pass: no /proc, bash as sh, tools without GNU's options, /tmp behind a link", {
  timeout: MS_MAX,
}, async () => {
  if (spawnSync("unshare", ["--mount", "true"]).status !== 0) {
    throw new MissingProgram(
      "root",
      "a namespace for mounts is missing; run the tests as root on Linux",
    );
  }
  const folder = await mkdtemp(join(tmpdir(), "etask-mac-"));
  try {
    const vitest = [join(ROOT, "node_modules/vitest/vitest.mjs"), "run", "--no-color", "-t", NAMES];
    const program = ["bash", fileOf("enter.sh"), folder, process.execPath, ...vitest, ...FILES];
    const { PATH, HOME } = process.env;
    const env = { PATH, HOME, NODE_OPTIONS: `--import=${fileOf("like-mac.mjs")}` };
    const options = { cwd: ROOT, env, maxBuffer: 2 ** 26, timeout: MS_MAX };
    const { stdout } = await promisify(execFile)("unshare", ["--mount", ...program], options);
    // A file with quick and long tests is reported twice.
    const count = FILES.length + FILES.filter((path) => TAGGED.includes(path)).length;
    expect(stdout).toMatch(new RegExp(`Test Files +${count} passed`));
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});
