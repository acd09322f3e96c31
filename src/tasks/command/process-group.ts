/**
 * Runs a program in a process group of its own and makes sure that nothing of it remains.
 *
 * Two small processes of `/bin/sh` help with that. Their scripts are constant; the program and its
 * arguments are passed as arguments and are never part of a script.
 *
 * - The *gate* becomes the program. It starts a new session and process group, waits for a word on
 *   file descriptor 3, sets the limits, closes the descriptor and calls `exec`. So the program
 *   keeps the gate's process id, is our own child, and its exit code or signal reaches us
 *   unchanged.
 * - The *warden* waits for the end of its standard input, then kills the whole group. Only this
 *   process holds the other end of that pipe. So the warden acts when we close the pipe, and also
 *   when this process is killed by any signal, because the kernel then closes it.
 *
 * The order: start the gate; start the warden with the gate's id; open the other ends of the pipes
 * that the gate has created meanwhile (see `real-pipes.ts`); send the word. If this process dies
 * before the word, the gate reads the end of its pipe and exits without starting the program. If it
 * dies later, the warden notices. There is no moment in between.
 *
 * The end: the program exits → the rest of its output is read for a short while, since a child of
 * its own may still be writing → the pipe to the warden is closed, which kills what is left of the
 * group. To stop a program early, the group gets SIGTERM, and SIGKILL after a grace period. The
 * warden ignores the signals that usually end programs, and has a session of its own.
 *
 * Processes that leave the group (by `setsid`, as daemons do) cannot be reached; even then the wait
 * for their output is bounded. Limits apply to each process of the group separately.
 */
import {
  type ChildProcess,
  type ChildProcessByStdio,
  type SpawnOptions,
  spawn,
} from "node:child_process";
import { once } from "node:events";
import type { Duplex, Readable, Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { createDeferred } from "../../base/async/deferred.ts";
import type { Clock } from "../../base/time/clock.ts";
import { CommandFailedError, CommandNotExecutableError } from "./command-errors.ts";
import { MAKE_PIPES, openPipes, TAKE_PIPES } from "./real-pipes.ts";

/** What {@link startProcessGroup} should start. */
export interface ProcessOrder {
  /** Absolute path. */
  readonly program: string;
  readonly args: readonly string[];
  readonly cwd: string;
  readonly env: Readonly<Record<string, string>>;
  /** Content of the standard input; empty if `undefined`. */
  readonly stdin: Uint8Array | string | undefined;
  readonly limits: ProcessLimits;
  /** Whether the program gets a socket to this process as descriptor 3. */
  readonly control?: boolean;
}

/** Limits for each process of the group. `undefined`: those of the worker. */
export interface ProcessLimits {
  readonly cpuSeconds: number | undefined;
  readonly memoryBytes: number | undefined;
  readonly openFiles: number | undefined;
}

/** How a program ended. */
export interface ProcessEnd {
  readonly exitCode: number | undefined;
  readonly signal: NodeJS.Signals | undefined;
}

const SHELL = "/bin/sh";

/**
 * The variable for `read` has a name that no program gets, or else that program's variable would be
 * changed. The soft limit of CPU time sends SIGXCPU; a program that ignores it reaches the hard
 * one.
 */
const GATE = `${MAKE_PIPES}
echo >&3
IFS= read -r ETASK_WORD <&3 || exit 125
${TAKE_PIPES}
[ "$1" = - ] || { ulimit -S -t "$1" && ulimit -H -t "$2"; } || { echo cpuSeconds >&3; exit 125; }
[ "$3" = - ] || ulimit -d "$3" || { echo memoryBytes >&3; exit 125; }
[ "$4" = - ] || ulimit -n "$4" || { echo openFiles >&3; exit 125; }
shift 4
`;
const EXEC = 'exec "$@" 3<&-';
/** The gate uses descriptors 3 to 6 itself, so it receives the control socket as 7. */
const CONTROL_STDIO = ["ignore", "ignore", "ignore", "pipe"] as const;
const EXEC_WITH_CONTROL = 'exec "$@" 3<&7 7<&-';
const WARDEN = `
trap '' TERM INT HUP QUIT
read -r nothing
kill -s KILL -- "-$1"
`;

/** How long the rest of the group may write after the program has exited. */
const DRAIN_MS = 500;
/** How long to wait for killed processes to disappear. */
const KILL_MS = 5_000;

/** The processes started by {@link startProcessGroup}, and our ends of the gate's pipes. */
interface Started {
  readonly leader: ChildProcess;
  readonly warden: ChildProcess;
  readonly stdin: Writable | null | undefined;
  readonly stdout: Readable;
  readonly stderr: Readable;
  readonly gate: Duplex;
  readonly control: Duplex | undefined;
  /** The gate's output so far. */
  readonly errorOutput: () => string;
}

/** A started program with its descendants. Always dispose of it, however it ended. */
export class ProcessGroup implements AsyncDisposable {
  readonly stdout: Readable;
  readonly stderr: Readable;
  /** Our end of the program's descriptor 3, if it has one. */
  readonly control: Duplex | undefined;
  /** Resolves when the program has exited; never rejects. */
  readonly exited: Promise<ProcessEnd>;
  readonly #started: Started;
  readonly #clock: Clock;
  /** Settles when all output has been read. */
  readonly #read: Promise<unknown>;
  #hasExited = false;

  /** Use {@link startProcessGroup}. */
  constructor(started: Started, clock: Clock) {
    const { leader, stdout, stderr, gate, control } = started;
    this.control = control;
    this.stdout = stdout;
    this.stderr = stderr;
    this.#started = started;
    this.#clock = clock;
    this.#read = Promise.allSettled([
      finished(stdout),
      finished(stderr),
      finished(gate, { writable: false }),
      control && finished(control, { writable: false }),
    ]);
    this.exited = ended(leader).then(() => {
      this.#hasExited = true;
      return { exitCode: leader.exitCode ?? undefined, signal: leader.signalCode ?? undefined };
    });
  }

  /**
   * Stops the group: SIGTERM, and SIGKILL after `graceMs`. Resolves when the program has exited, or
   * did not even react to SIGKILL in time.
   */
  async terminate(graceMs: number): Promise<void> {
    this.#signal("SIGTERM");
    if (await this.#isOver(this.exited, graceMs)) return;
    this.#signal("SIGKILL");
    await this.#isOver(this.exited, KILL_MS);
  }

  /** Kills the group at once, so that no signal handler runs. */
  kill(): void {
    this.#signal("SIGKILL");
  }

  /**
   * Call this after the program has exited: reads the rest of its output, kills what is left of the
   * group, and waits for that.
   *
   * @throws CommandNotExecutableError when a limit could not be set; the program was not started.
   */
  async close(): Promise<void> {
    const { warden, stdin, stdout, stderr, gate, errorOutput } = this.#started;
    await this.#isOver(this.#read, DRAIN_MS);
    warden.stdin?.end();
    await this.#isOver(ended(warden), KILL_MS);
    await this.#isOver(this.#read, DRAIN_MS);
    for (const stream of [stdin, stdout, stderr, gate, this.control]) stream?.destroy();
    const limit = errorOutput().trim();
    if (limit === "") return;
    throw new CommandNotExecutableError(
      `limits.${limit} cannot be set on this system, or exceeds the worker's own limit.`,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#hasExited) await this.terminate(0);
    await this.close().catch(() => {});
  }

  #signal(name: NodeJS.Signals): void {
    // Once the leader is gone, its id may belong to another group.
    const { pid } = this.#started.leader;
    if (this.#hasExited || pid === undefined) return;
    try {
      process.kill(-pid, name);
    } catch {
      // The group has just ended, or runs as another user; in both cases the warden is the
      // fallback.
    }
  }

  async #isOver(what: Promise<unknown>, ms: number): Promise<boolean> {
    const { promise, resolve } = createDeferred<boolean>();
    const cancel = this.#clock.after(ms, () => resolve(false));
    const over = () => resolve(true);
    what.then(over, over);
    try {
      return await promise;
    } finally {
      cancel();
    }
  }
}

/**
 * Starts a program.
 *
 * @throws CommandNotExecutableError when this system cannot start programs this way, or the
 *   arguments are too long for it.
 * @throws CommandFailedError when the host lacks processes, files or memory for it; worth a retry.
 */
export async function startProcessGroup(order: ProcessOrder, clock: Clock): Promise<ProcessGroup> {
  const { program, args, cwd, env, stdin, limits } = order;
  // Other systems accept the limit but do not enforce it.
  if (limits.memoryBytes !== undefined && process.platform !== "linux") {
    throw new CommandNotExecutableError(
      `limits.memoryBytes works on Linux only; this is ${process.platform}.`,
    );
  }
  const leader = await startShell(
    program,
    [
      GATE + (order.control ? EXEC_WITH_CONTROL : EXEC),
      "etask",
      ...limitArgs(limits),
      program,
      ...args,
    ],
    {
      ...{ cwd, env, detached: true },
      stdio: [
        stdin === undefined ? "ignore" : "pipe",
        "pipe",
        "pipe",
        "pipe",
        ...(order.control ? CONTROL_STDIO : []),
      ],
    },
  );
  const gate = leader.stdio[3] as Duplex;
  const control = order.control ? (leader.stdio.at(-1) as Duplex) : undefined;
  const { isReady, errorOutput } = listen(gate);
  let warden: ChildProcess;
  try {
    warden = await startShell(program, [WARDEN, "etask", `${leader.pid}`], {
      ...{ cwd: "/", env: {}, detached: true },
      stdio: ["pipe", "ignore", "ignore"],
    });
  } catch (error) {
    for (const stream of leader.stdio) stream?.destroy();
    throw error;
  }
  await isReady;
  const pipes = openPipes(leader.pid as number, stdin !== undefined);
  if (pipes) for (const socket of leader.stdio.slice(0, 3)) socket?.destroy();
  const {
    stdin: input,
    stdout,
    stderr,
  } = pipes ?? (leader as ChildProcessByStdio<Writable | null, Readable, Readable>);
  const group = new ProcessGroup(
    { leader, warden, stdin: input, stdout, stderr, gate, control, errorOutput },
    clock,
  );
  // A program need not read its input.
  if (stdin !== undefined) input?.on("error", () => {}).end(stdin);
  gate.end(`${pipes?.word ?? ""}\n`);
  return group;
}

function limitArgs({ cpuSeconds, memoryBytes, openFiles }: ProcessLimits): readonly string[] {
  const hardSeconds = cpuSeconds === undefined ? undefined : cpuSeconds + 2;
  const kibibytes = memoryBytes === undefined ? undefined : Math.ceil(memoryBytes / 1_024);
  return [cpuSeconds, hardSeconds, kibibytes, openFiles].map((each) => `${each ?? "-"}`);
}

async function startShell(
  program: string,
  args: readonly string[],
  options: SpawnOptions,
): Promise<ChildProcess> {
  try {
    const child = spawn(SHELL, ["-c", ...args], options);
    // Errors of these streams show elsewhere.
    for (const stream of child.stdio) stream?.on("error", () => {});
    await once(child, "spawn");
    return child;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const cause = { cause: error };
    if (code === "E2BIG") {
      throw new CommandNotExecutableError(`The arguments of ${program} are too long.`, cause);
    }
    if (code === "ENOENT" || code === "EACCES") {
      const what = `${program} cannot be started: it requires ${SHELL} and permission to enter cwd.`;
      throw new CommandNotExecutableError(what, cause);
    }
    throw new CommandFailedError(`${program} could not be started: ${code}.`, cause);
  }
}

/** Resolves when the process has exited, or immediately if it already has. */
async function ended(child: ChildProcess): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) await once(child, "exit");
}

/**
 * Collects the short output of the gate; `isReady` resolves at the first output or when the gate is
 * gone.
 */
function listen(gate: Readable): { isReady: Promise<void>; errorOutput: () => string } {
  const { promise: isReady, resolve } = createDeferred<void>();
  let text = "";
  gate.on("data", (chunk: Buffer) => {
    text += chunk.toString("latin1");
    resolve();
  });
  gate.once("close", resolve);
  return { isReady, errorOutput: () => text };
}
