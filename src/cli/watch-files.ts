/**
 * Implements `etask worker --watch`, which restarts the worker whenever its code changes.
 *
 * The parent process (`watchFiles`) runs the same command without `--watch` as a child. Node
 * reports each module that the child loads, and the parent polls these files. After a change, the
 * parent asks the child to stop, waits for its exit, and starts a new one. `isWatched` and
 * `obeyWatcher` run in the child.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, statSync } from "node:fs";
import { dirname, isAbsolute, join, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";
import type { Clock } from "../base/time/clock.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import type { Cli } from "./cli.ts";
import { catchStopSignals } from "./stop-signal.ts";

const POLL_MS = 200;
/** The name of a module or, without a dot, probably of a folder. Excludes logs and swap files. */
const IMPORTABLE = /^[^.]+$|\.([cm]?[jt]sx?|json)$/;

const VARIABLES = {
  // Makes Node report loaded modules to the parent process, as under `node --watch`.
  WATCH_REPORT_DEPENDENCIES: "1",
  ETASK_WATCHED: "1",
};

/** Asks the child to stop. A signal would not do: on Windows it ends a process at once. */
const STOP_MESSAGE = "etask:stop";
/**
 * Sent by the child once it handles `STOP_MESSAGE`. Until then it has no work to finish and may be
 * stuck in loading, so the parent stops it with SIGTERM.
 */
const LISTENING_MESSAGE = "etask:listening";

/** Whether {@link watchFiles} started this process as its child. */
export function isWatched({ env }: Cli): boolean {
  return env.ETASK_WATCHED === VARIABLES.ETASK_WATCHED;
}

/**
 * In a command that {@link watchFiles} started, delivers its request to stop to the listeners for
 * SIGTERM, including the program's own.
 */
export function obeyWatcher(cli: Cli): void {
  if (!isWatched(cli)) return;
  process.on("message", (message) => {
    if (message === STOP_MESSAGE) process.emit("SIGTERM", "SIGTERM");
  });
  // The callback takes the error if the parent has ended.
  process.send?.(LISTENING_MESSAGE, () => {});
  // The listener must not keep the process alive. Bun has no such function.
  process.channel?.unref?.();
}

/**
 * Runs this command in a child process, and again after each change, until a signal stops it. So no
 * module is loaded twice in one process, and a broken one is tried again once it is fixed. Does not
 * use `node --watch`, which loses files that editors replace.
 */
export async function watchFiles(
  cli: Cli,
  files: readonly string[],
  more: readonly string[],
): Promise<void> {
  const command = process.argv.slice(1).filter((each) => each !== "--watch");
  const args = [...process.execArgv, ...command, ...more];
  releaseDebuggerPort();
  const watched = new WatchedFiles(cli.clock);
  using stop = catchStopSignals(cli.clock);
  while (!stop.signal.aborted) {
    const startedAt = cli.clock.now();
    for (const file of files) watched.add(resolve(file), startedAt);
    const env = { ...process.env, ...VARIABLES };
    const stdio = ["inherit", "inherit", "inherit", "ipc"] as const;
    const child = spawn(process.execPath, args, { env, stdio: [...stdio] });
    const ended = once(child, "exit");
    let isListening = false;
    child.on("message", (message) => {
      isListening ||= message === LISTENING_MESSAGE;
      for (const file of reportedFiles(message)) watched.add(file, startedAt);
    });
    let isAskedToStop = false;
    child.once("exit", () => {
      if (!isAskedToStop && !stop.signal.aborted) {
        watched.includeNewFiles();
        cli.output.note("The worker exited. It will restart when a file changes.");
      }
    });
    await watched.changed(stop.signal);
    if (!stop.signal.aborted) cli.output.note("A file has changed. Restarting the worker.");
    isAskedToStop = true;
    if (isListening) askToStop(child);
    else child.kill("SIGTERM");
    await ended;
  }
}

function askToStop(child: ChildProcess): void {
  child.send(STOP_MESSAGE, (error) => {
    // The child has ended, or its program has closed the channel.
    if (error) child.kill("SIGTERM");
  });
}

/**
 * Leaves the port of `--inspect` to the child, which runs the user's code. An inspector that an
 * editor has opened without that flag stays, because the editor attaches to children itself.
 */
function releaseDebuggerPort(): void {
  const flags = [...process.execArgv, process.env.NODE_OPTIONS].join(" ");
  if (!/--inspect(-brk|-wait)?(?![\w-])/.test(flags)) return;
  // Not imported, because Node can be built without this module.
  process.getBuiltinModule("node:inspector").close();
}

/**
 * The program's own files in a message from Node. The lists hold paths, URLs and names of built-in
 * modules. The program may send other messages, too.
 */
function reportedFiles(message: unknown): readonly string[] {
  const report: Record<string, unknown> = Object(message);
  return [report["watch:require"], report["watch:import"]]
    .flat()
    .filter((name) => typeof name === "string")
    .map((name) => (name.startsWith("file:") ? fileURLToPath(name) : name))
    .filter((path) => isAbsolute(path) && !path.split(sep).includes("node_modules"));
}

/**
 * Paths that are polled for changes; they need not exist. `fs.watch` would follow an inode, and so
 * go silent once an editor replaces the file or a build recreates its folder.
 */
class WatchedFiles {
  readonly #clock: Clock;
  /** Each path's last status change; `undefined` while it does not exist. */
  readonly #changedAt = new Map<string, number | undefined>();
  /** The importable files in the folders of the watched paths. Set only by `includeNewFiles`. */
  #neighbors: Set<string> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Watches a path that the child loaded after `since`. The file may have changed again before
   * Node's report arrived, so a change time later than `since` counts as a change at the next poll.
   */
  add(path: string, since: number): void {
    if (this.#changedAt.has(path)) return;
    const at = changedAt(path);
    this.#changedAt.set(path, at === undefined ? undefined : Math.min(at, since));
  }

  /**
   * Also treats a new file beside a watched one as a change, until the next change. This is for a
   * child that has exited: the cause may be a missing import, which Node may not report once
   * the TypeScript compiler is registered.
   */
  includeNewFiles(): void {
    this.#neighbors = new Set(this.#listNeighbors());
  }

  /** Resolves when files have changed and then stayed the same for one poll, or `signal` aborts. */
  async changed(signal: AbortSignal): Promise<void> {
    const poll = () =>
      this.#clock.sleep(POLL_MS, signal).then(
        () => this.#refresh(),
        () => false,
      );
    while (!signal.aborted && !(await poll()));
    while (await poll());
    this.#neighbors = undefined;
  }

  /** Whether any file has changed since the last call. */
  #refresh(): boolean {
    let changed = false;
    for (const [path, before] of this.#changedAt) {
      const at = changedAt(path);
      changed ||= at !== before;
      this.#changedAt.set(path, at);
    }
    return this.#refreshNeighbors() || changed;
  }

  /** Whether an importable file has appeared beside a watched one since the last call. */
  #refreshNeighbors(): boolean {
    const known = this.#neighbors;
    if (!known) return false;
    const added = this.#listNeighbors().filter((path) => !known.has(path));
    for (const path of added) known.add(path);
    return added.length > 0;
  }

  #listNeighbors(): string[] {
    const folders = new Set([...this.#changedAt.keys()].map(dirname));
    return [...folders].flatMap(importablesIn);
  }
}

function importablesIn(folder: string): string[] {
  // The folder of a missing import may be missing, too.
  const names = unlessThrows(() => readdirSync(folder)) ?? [];
  return names.filter((name) => IMPORTABLE.test(name)).map((name) => join(folder, name));
}

/** Uses `ctime`, because tools that copy or restore a file may keep its `mtime`. */
function changedAt(path: string): number | undefined {
  // The worker reports a file that it cannot read.
  return unlessThrows(() => statSync(path, { throwIfNoEntry: false })?.ctimeMs);
}
