import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface, type Interface } from "node:readline";
import { within } from "../../features/cli/within.ts";
import { NO_MISTAKES } from "../../support/no-mistakes.ts";
import { ROOT } from "../tidy/files.ts";
import { shownIn, wordsOf } from "./commands.ts";
import type { Block } from "./pages.ts";

/** What Node runs for the programs of the pages; to start `npx` would only take time. */
const PROGRAMS: Readonly<Record<string, readonly string[]>> = {
  node: [],
  tsx: ["--import", "tsx"],
  tsc: [join(ROOT, "node_modules/typescript/bin/tsc")],
  vitest: [join(ROOT, "node_modules/vitest/vitest.mjs")],
  etask: [join(ROOT, "dist/cli/main.js")],
};

/** For each test here: programs take many times as long on a machine that is busy. */
export const SESSION_MS_MAX = 180_000;

/** A program that goes on for longer is ended, so that what it has said can be shown. */
const PROGRAM_MS_MAX = 150_000;

/** What pages show, and what was said when it was typed: they have to be equal. */
export interface Session {
  readonly shown: readonly string[];
  readonly said: readonly string[];
}

/**
 * Types what blocks show in terminals, in their order. Workers and agents run until the last one
 * has been typed; `^C` is typed when all that stands before it has been said.
 *
 * @param beside what is typed in another terminal once a command has said its first line.
 */
export async function typeAll(
  blocks: readonly Block[],
  folder: string,
  beside: Readonly<Record<string, string>> = {},
): Promise<Session> {
  const shown: string[] = [];
  const said: string[] = [];
  const servers: Running[] = [];
  try {
    for (const block of blocks) {
      if (block.language === "sh") servers.push(...(await startServers(block, folder)));
      if (block.language !== "console") continue;
      for (const { command, output } of shownIn(block)) {
        const expected = comparable(output);
        const answer = comparable(await type(command, folder, output, beside[command]));
        shown.push(`$ ${command}`, ...expected);
        said.push(`$ ${command}`, ...answer.map((line, index) => shortened(line, expected[index])));
      }
    }
  } finally {
    for (const { child } of servers) child.kill();
    await Promise.all(servers.map(({ ended }) => ended));
  }
  return { shown, said };
}

async function startServers({ text }: Block, folder: string): Promise<readonly Running[]> {
  const commands = wordsOf(text).filter(([, what]) => what === "worker" || what === "agent.ts");
  const servers = commands.map((words) => start(words, folder));
  const started = servers.map(({ lines, ended }) => {
    const said = new Promise<void>((resolve) => {
      lines.on("line", (line) => /worker started| serves at /.test(line) && resolve());
    });
    return Promise.race([said, ended]);
  });
  await Promise.all(started);
  return servers;
}

async function type(
  command: string,
  folder: string,
  shown: readonly string[] = [],
  beside?: string,
): Promise<readonly string[]> {
  const [words = []] = wordsOf(command);
  const [program, ...args] = words;
  const interrupt = shown.indexOf("^C");
  // A command of ours that ends by itself needs no process, which saves most of its time.
  if (program === "etask" && interrupt === -1) {
    const { stdout, stderr } = await within(...args, "--store", `embedded:${folder}/.etask`);
    return `${stdout}${stderr}`.trimEnd().split("\n");
  }
  const before = comparable(shown.slice(0, interrupt)).length;
  const { child, lines } = start(words, folder);
  const said: string[] = [];
  for await (const line of lines) {
    said.push(line);
    if (said.length === 1 && beside !== undefined) await type(beside, folder);
    if (interrupt !== -1 && comparable(said).length === before) {
      said.push("^C");
      child.kill("SIGINT");
    }
  }
  return said;
}

/** A program that was started. */
export interface Running {
  readonly child: ChildProcess;
  /** All that it says, errors included. */
  readonly lines: Interface;
  /** Resolves to its exit code, or null when it had to be ended. */
  readonly ended: Promise<number | null>;
  readonly kill: (signal: NodeJS.Signals) => void;
}

/** Starts a program of {@link PROGRAMS} in a folder. */
export function start([name = "", ...args]: readonly string[], cwd: string, env = {}): Running {
  const program = [process.execPath, ...(PROGRAMS[name] ?? [name]), ...args];
  const { PATH = "", HOME = "" } = process.env;
  const child = spawn("sh", ["-c", 'exec "$@" 2>&1', "sh", ...program], {
    cwd,
    env: { PATH, HOME, ...NO_MISTAKES, ...env },
    stdio: ["ignore", "pipe", "inherit"],
    timeout: PROGRAM_MS_MAX,
  });
  const ended = once(child, "close").then(([code]) => code as number | null);
  const kill = (signal: NodeJS.Signals) => void child.kill(signal);
  return { child, lines: createInterface({ input: child.stdout }), ended, kill };
}

/**
 * Lines without what differs from run to run: ids, times, revisions, how often progress is seen,
 * and whether a task was looked at before a worker took it.
 */
export function comparable(lines: readonly string[]): readonly string[] {
  const plain = lines.map((line) =>
    line
      .trimEnd()
      .replace(/\b[\dA-HJKMNP-TV-Z]{26}\b/g, "ID")
      .replace(/\b\d{4}-\d\d-\d\dT[\d:.]+Z/g, "TIME")
      .replace(/\b\d+s\b/g, "AGE")
      .replace(/^\d+(?= +(enqueued|state|progress))|(?<=revision +|--after )\d+/g, "REVISION")
      .replace(/(?<=running )[\d.]+(?=%?$)/, "PERCENT")
      .replace(/ {2,}/g, "  "),
  );
  return plain.filter((line, index) => line !== plain[index - 1] && !/^pending \d+$/.test(line));
}

/** The line as the page shows it, where that leaves something out and says so by `…`. */
function shortened(line: string, shown = ""): string {
  const [begin = "", end] = shown.split("…");
  return end !== undefined && line.startsWith(begin) && line.endsWith(end) ? shown : line;
}
