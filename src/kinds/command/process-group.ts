/**
 * Runs a program as the leader of a new session and process group, and makes sure that nothing of
 * that session remains.
 *
 * Two small processes of `/bin/sh` help with that. Their scripts are constant; the program and its
 * arguments are passed as arguments and are never part of a script.
 *
 * - The launcher waits for a go-ahead, sets the limits and calls `exec`. So the program keeps the
 *   launcher's process id, is our own child, and its exit code or signal reaches us unchanged.
 * - The watchdog kills the whole session when its standard input ends. Only this process holds the
 *   other end of that pipe, and the kernel closes it when this process dies.
 *
 * The go-ahead is sent only after the watchdog has the session's id. If this process dies before
 * that, the launcher exits without starting the program. So there is no unguarded moment.
 *
 * Processes that leave the session (by `setsid`, as daemons do) cannot be reached; even then the
 * wait for their output is bounded.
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
import { within } from "../../base/async/within.ts";
import { beginExternalWork } from "../../base/process/external-work.ts";
import { type Clock, nextTurn, unfakedClock } from "../../base/time/clock.ts";
import { CommandFailedError, CommandNotExecutableError } from "./command-errors.ts";
import { type Stdio, withoutInheritedFiles } from "./inherited-files.ts";
import { KILL_SESSION, ProcessSession } from "./process-session.ts";
import { type LiveProcess, pipeAt } from "./process-table.ts";
import { MAKE_PIPES, openPipes, TAKE_PIPES } from "./real-pipes.ts";

/** What {@link startProcessGroup} should start. */
export interface LaunchOptions {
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

/** Limits for each process of the program. `undefined`: those of the worker. */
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

/** Whether what each stream received after the program had exited belongs to its output. */
export type LateOutput = Readonly<Record<"stdout" | "stderr", boolean>>;

const SHELL = "/bin/sh";

/**
 * The launcher's script. Besides the standard streams, it has these descriptors:
 *
 * - 3: the handshake socket. It writes a line when it is ready, and reads the go-ahead. If it
 *   cannot set one of the limits in `$1` to `$4` (`-` for none), it writes that limit's name and
 *   exits.
 * - 4 to 6: the pipes for the program's standard streams (`real-pipes.ts`).
 * - 7: the control socket, if there is one, which the program gets as 3.
 *
 * `ETASK_WORD` is a name that no program's environment uses, so `read` overwrites nothing. The soft
 * CPU limit sends SIGXCPU; a program that ignores it is killed at the hard limit.
 */
const LAUNCHER = `${MAKE_PIPES}
echo >&3
IFS= read -r ETASK_WORD <&3 || exit 125
${TAKE_PIPES}
[ "$1" = - ] || { ulimit -S -t "$1" && ulimit -H -t "$2"; } || { echo cpuSeconds >&3; exit 125; }
[ "$3" = - ] || ulimit -d "$3" || { echo memoryBytes >&3; exit 125; }
[ "$4" = - ] || ulimit -n "$4" || { echo openFiles >&3; exit 125; }
shift 4
`;
const EXEC = 'exec "$@" 3<&-';
const [HANDSHAKE_FD, INPUT_PIPE_FD] = [3, 4];
const CONTROL_FD = 7;
const CONTROL_STDIO = ["ignore", "ignore", "ignore", "pipe"] as const;
const EXEC_WITH_CONTROL = 'exec "$@" 3<&7 7<&-';
/** The watchdog's script. Its first input line is the session's id, and a second dismisses it. */
const WATCHDOG = `
trap '' TERM INT HUP QUIT USR2
read -r session || exit
read -r dismissed && exit
${KILL_SESSION}
`;

/** How long the rest of the session may write after the program has exited. */
const DRAIN_MS = 500;
/** How long to wait for killed processes to disappear. */
const KILL_MS = 5_000;

/** The processes started by {@link startProcessGroup}, and our ends of the launcher's pipes. */
interface Started {
  readonly leader: ChildProcess;
  readonly watchdog: ChildProcess;
  readonly stdin: Writable | null | undefined;
  /** Identifies the pipe of the program's standard input. */
  readonly inputPipe: string | undefined;
  readonly stdout: Readable;
  readonly stderr: Readable;
  readonly handshake: Duplex;
  readonly control: Duplex | undefined;
  /** What the launcher has written to the handshake socket so far. */
  readonly handshakeText: () => string;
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
  readonly #outputEnded: Promise<unknown>;
  readonly #session: ProcessSession;
  /** Ends the process-wide note that work is going on outside of this process. */
  readonly #endExternalWork = beginExternalWork();
  #closed: Promise<readonly LiveProcess[]> | undefined;

  /** Use {@link startProcessGroup}. */
  constructor(started: Started, clock: Clock) {
    const { leader, stdout, stderr, handshake, control } = started;
    this.control = control;
    this.stdout = stdout;
    this.stderr = stderr;
    this.#started = started;
    this.#clock = clock;
    this.#session = new ProcessSession(leader, clock);
    this.#outputEnded = Promise.allSettled([
      finished(stdout),
      finished(stderr),
      finished(handshake, { writable: false }),
      control && finished(control, { writable: false }),
    ]);
    this.exited = untilExited(leader).then(() => ({
      exitCode: leader.exitCode ?? undefined,
      signal: leader.signalCode ?? undefined,
    }));
  }

  /**
   * Stops the session: SIGTERM, and SIGKILL after `graceMs`. Resolves only when all its processes
   * are gone, because the caller then releases what they were allowed to use. Calls `onSurvivors`
   * if some outlast SIGKILL, in a system call or as another user.
   */
  async terminate(
    graceMs: number,
    onSurvivors: (survivors: readonly LiveProcess[]) => void,
  ): Promise<void> {
    await this.#session.terminate();
    if ((await this.#remainingAfter(graceMs)).length === 0) return;
    await this.#session.kill();
    const survivors = await this.#remainingAfter(KILL_MS);
    if (survivors.length === 0) return;
    onSurvivors(survivors);
    await this.#session.remainingAfter(Number.POSITIVE_INFINITY);
  }

  /** Kills the session at once, so that no signal handler runs. */
  kill(): void {
    void this.#session.kill();
  }

  /**
   * Reads the rest of the output. Call this as soon as the program has exited.
   *
   * Other processes may still hold the streams open. Output from a filter such as `tee`, which is
   * in the session and closes the stream soon, belongs to the program. Output from a daemon, which
   * keeps the stream open or has left the session, does not. So `takeSnapshot` is called whenever
   * all output so far belongs to the program, and the result says where later output does too.
   */
  async drain(takeSnapshot: () => void): Promise<LateOutput> {
    // 1. Read the program's own output. The session is checked first, so that a filter that has
    //    gone by then has written all of its output.
    const hadMembers = this.#hasOpenStream && this.#session.seemsInUse();
    await readWhatIsReady();
    let closedInTime = this.#closedStreams;
    const isOpen = this.#hasOpenStream;
    if (isOpen) takeSnapshot();
    // 2. If other processes of the session may hold a stream, give them time to close it.
    const hasMembers = isOpen && (hadMembers || (await this.#session.members()).length > 0);
    const drained = within(this.#outputEnded, { ms: DRAIN_MS, clock: this.#clock });
    if (hasMembers) await this.#waitForMembers(drained, takeSnapshot);
    // The timer may have fired first only because the event loop was blocked.
    await readWhatIsReady();
    if (hasMembers) closedInTime = this.#closedStreams;
    // 3. Read what a daemon writes in the remaining time. It goes only to the log.
    await drained;
    await readWhatIsReady();
    return closedInTime;
  }

  get #closedStreams(): LateOutput {
    return { stdout: this.stdout.readableEnded, stderr: this.stderr.readableEnded };
  }

  get #hasOpenStream(): boolean {
    return !this.stdout.readableEnded || !this.stderr.readableEnded;
  }

  async #waitForMembers(drained: Promise<unknown>, takeSnapshot: () => void): Promise<void> {
    const hasFilters = await this.#session.waitForFilters(this.#started.inputPipe, DRAIN_MS);
    if (hasFilters) {
      await readWhatIsReady();
      takeSnapshot();
    }
    // A stream that outlasts the session is held by a daemon, which may have left it only now.
    await Promise.race([drained, this.#session.remainingAfter(DRAIN_MS)]);
  }

  /**
   * Kills what is left of the session, and waits for that. Resolves to the processes that have
   * outlasted SIGKILL.
   *
   * @throws CommandNotExecutableError when a limit could not be set; the program was not started.
   */
  async close(): Promise<readonly LiveProcess[]> {
    this.#closed ??= this.#release();
    const survivors = await this.#closed;
    const limit = this.#started.handshakeText().trim();
    if (limit === "") return survivors;
    throw new CommandNotExecutableError(
      `limits.${limit} cannot be set on this system, or exceeds the worker's own limit.`,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close().catch(() => {});
  }

  async #release(): Promise<readonly LiveProcess[]> {
    const { watchdog, stdin, stdout, stderr, handshake } = this.#started;
    await this.#session.kill();
    const survivors = await this.#remainingAfter(KILL_MS);
    // Survivors are not watched any further, so their work counts as ongoing for good.
    if (survivors.length === 0) this.#endExternalWork();
    watchdog.stdin?.end("\n");
    await within(untilExited(watchdog), { ms: KILL_MS, clock: this.#clock });
    await readWhatIsReady();
    for (const stream of [stdin, stdout, stderr, handshake, this.control]) stream?.destroy();
    return survivors;
  }

  async #remainingAfter(ms: number): Promise<readonly LiveProcess[]> {
    const clock = this.#clock;
    const deadline = clock.monotonic() + ms;
    // The leader's exit is an event; only the others have to be polled.
    await within(this.exited, { ms, clock });
    return this.#session.remainingAfter(deadline - clock.monotonic());
  }
}

/** Lets pending output arrive. One turn of the event loop may end before it polls for I/O again. */
async function readWhatIsReady(): Promise<void> {
  await nextTurn(unfakedClock);
  await nextTurn(unfakedClock);
}

/**
 * Starts a program.
 *
 * @throws CommandNotExecutableError when this system cannot start programs this way, or the
 *   arguments are too long for it.
 * @throws CommandFailedError when the host lacks processes, files or memory for it; worth a retry.
 */
export async function startProcessGroup(plan: LaunchOptions, clock: Clock): Promise<ProcessGroup> {
  const { program, stdin, limits } = plan;
  // Other systems accept the limit but do not enforce it.
  if (limits.memoryBytes !== undefined && process.platform !== "linux") {
    throw new CommandNotExecutableError(
      `limits.memoryBytes works on Linux only; this is ${process.platform}.`,
    );
  }
  const watchdog = await startChild(program, () =>
    spawnShell([WATCHDOG], { cwd: "/", env: {} }, ["pipe", "ignore", "ignore"]),
  );
  const startLauncher = () => spawnLauncher(plan, watchdog);
  const leader = await startChild(program, startLauncher).catch((error: unknown) => {
    watchdog.stdin?.destroy();
    throw error;
  });
  watchdog.stdin?.write(`${leader.pid}\n`);
  const handshake = leader.stdio[HANDSHAKE_FD] as Duplex;
  const control = plan.control ? (leader.stdio.at(CONTROL_FD) as Duplex) : undefined;
  const { isReady, handshakeText } = listen(handshake);
  await isReady;
  const pipes = openPipes(leader.pid as number, stdin !== undefined);
  if (pipes) for (const socket of leader.stdio.slice(0, 3)) socket?.destroy();
  const sockets = leader as ChildProcessByStdio<Writable | null, Readable, Readable>;
  const { stdin: input, stdout, stderr } = pipes ?? sockets;
  const inputPipe = pipeAt(leader.pid as number, INPUT_PIPE_FD);
  const streams = { stdin: input, stdout, stderr, handshake, control };
  const group = new ProcessGroup({ leader, watchdog, inputPipe, handshakeText, ...streams }, clock);
  // A program need not read its input.
  if (stdin !== undefined) input?.on("error", () => {}).end(stdin);
  // The go-ahead.
  handshake.end(`${pipes?.descriptors ?? ""}\n`);
  return group;
}

function spawnLauncher(plan: LaunchOptions, watchdog: ChildProcess): ChildProcess {
  const { program, args, cwd, env, stdin, limits, control } = plan;
  const script = LAUNCHER + (control ? EXEC_WITH_CONTROL : EXEC);
  const input = stdin === undefined ? "ignore" : "pipe";
  const streams: Stdio = [input, "pipe", "pipe", "pipe", ...(control ? CONTROL_STDIO : [])];
  return withoutInheritedFiles(watchdog.pid as number, streams, (stdio) =>
    spawnShell([script, "etask", ...limitArgs(limits), program, ...args], { cwd, env }, stdio),
  );
}

function spawnShell(args: readonly string[], options: SpawnOptions, stdio: Stdio): ChildProcess {
  return spawn(SHELL, ["-c", ...args], { ...options, detached: true, stdio: [...stdio] });
}

function limitArgs({ cpuSeconds, memoryBytes, openFiles }: ProcessLimits): readonly string[] {
  const hardSeconds = cpuSeconds === undefined ? undefined : cpuSeconds + 2;
  const kibibytes = memoryBytes === undefined ? undefined : Math.ceil(memoryBytes / 1_024);
  return [cpuSeconds, hardSeconds, kibibytes, openFiles].map((each) => `${each ?? "-"}`);
}

async function startChild(program: string, spawnChild: () => ChildProcess): Promise<ChildProcess> {
  try {
    const child = spawnChild();
    // Errors of these streams show elsewhere.
    for (const stream of child.stdio ?? []) stream?.on("error", () => {});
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

async function untilExited(child: ChildProcess): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) await once(child, "exit");
}

/** `isReady` resolves at the launcher's first output, or when the launcher is gone. */
function listen(handshake: Readable): { isReady: Promise<void>; handshakeText: () => string } {
  const { promise: isReady, resolve } = Promise.withResolvers<void>();
  let text = "";
  handshake.on("data", (chunk: Buffer) => {
    text += chunk.toString("latin1");
    resolve();
  });
  handshake.once("close", resolve);
  return { isReady, handshakeText: () => text };
}
