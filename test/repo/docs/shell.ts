/** Runs the commands of a page exactly as they are printed: in a shell, with the real npm. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { symlink } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { expect } from "vitest";
import { NO_MISTAKES } from "../../support/no-mistakes.ts";
import { ROOT, usersEnv } from "../package/installed.ts";
import type { Running } from "./terminal.ts";

/** A command may install packages, or build a web app. */
export const SHELL_MS_MAX = 600_000;

const SETTINGS = {
  NO_COLOR: "1",
  npm_config_audit: "false",
  npm_config_prefer_offline: "true",
  npm_config_update_notifier: "false",
  // Without a terminal, npx would download a command that the project lacks.
  npm_config_yes: "false",
};

/** Puts the clone where the pages expect it: at `../etask`, beside the reader's `folder`. */
export function linkCloneBeside(folder: string): Promise<void> {
  return symlink(ROOT, join(folder, "..", "etask"));
}

/** The lines of a block of commands, with their comments. */
export function linesOf(text: string): readonly string[] {
  return text.trimEnd().split(/(?<!\\)\n/);
}

/** Starts a line in its own process group. As in a terminal, a signal reaches all its processes. */
export function startInShell(line: string, cwd: string, env = {}): Running {
  // npm has added the commands of the repository's packages, which a reader does not have.
  const paths = (process.env.PATH ?? "").split(delimiter);
  const PATH = paths.filter((path) => !path.endsWith(join("node_modules", ".bin"))).join(delimiter);
  const child = spawn("sh", ["-c", `exec 2>&1\n${line}`], {
    cwd,
    env: { ...usersEnv(), ...SETTINGS, ...NO_MISTAKES, PATH, ...env },
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const kill = (signal: NodeJS.Signals) => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  };
  const timer = setTimeout(kill, SHELL_MS_MAX, "SIGKILL");
  // Its input closes if the test run is killed, which would leave the group running.
  const guard = spawn("sh", ["-c", 'read -r _; kill -9 "-$0"', String(child.pid)], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  });
  const ended = once(child, "close")
    .then(([code]) => code as number | null)
    .finally(() => {
      clearTimeout(timer);
      guard.kill();
    });
  return { child, lines: createInterface({ input: child.stdout }), ended, kill };
}

/** Runs a line to its end, and returns its output. Fails when the line does. */
export async function runInShell(line: string, cwd: string): Promise<string> {
  const { lines, ended } = startInShell(line, cwd);
  let said = "";
  for await (const each of lines) said += `${each}\n`;
  expect(await ended, `$ ${line}\n${said}`).toBe(0);
  return said;
}
