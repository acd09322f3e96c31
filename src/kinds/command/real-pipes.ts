/**
 * Connects a program's standard streams to this process through real pipes.
 *
 * Node's "pipes" are really socket pairs. On Linux, a program then cannot open `/dev/stdin`,
 * `/dev/stdout` or `/dev/stderr`, and bash mistakes the socket for a remote login and runs
 * `.bashrc`.
 *
 * Node cannot create a pipe, but a shell does so for each short here-document. Programs are started
 * through a shell anyway, so that shell creates three pipes ({@link MAKE_PIPES}), at its
 * descriptors 4, 5 and 6. This process opens their other ends through `/proc` ({@link openPipes}).
 * The shell then moves them to 0, 1 and 2 ({@link TAKE_PIPES}) and executes the program. `mkfifo`
 * would need another process and a writable folder, and a program that opens `/dev/stdin` late
 * would block forever.
 *
 * If no pipes can be created, Node's sockets are used. They are also used in worker threads: when a
 * thread ends, Node closes every descriptor that it ever opened, even if a socket has closed it and
 * its number now belongs to something else.
 */
import { closeSync, constants, existsSync, fstatSync, openSync } from "node:fs";
import { Socket } from "node:net";
import { isMainThread } from "node:worker_threads";

/** Our ends of a program's standard input, output and error. */
export interface RealPipes {
  /** The shell's descriptors that were opened. The caller sends this to {@link TAKE_PIPES}. */
  readonly descriptors: "456" | "56";
  readonly stdin: Socket | undefined;
  readonly stdout: Socket;
  readonly stderr: Socket;
}

/**
 * Systems without `/proc`, such as macOS, need no real pipes, because they can open any descriptor
 * by name. Bun cannot use them: it reads nothing from pipes that it has not created.
 */
const USES_REAL_PIPES =
  isMainThread && process.versions.bun === undefined && existsSync("/proc/self/fd");

/** Opens three here-documents, each of which has one empty line and ends at a dot. */
const OPEN_HERE_DOCUMENTS = "command exec 4<<'.' 5<<'.' 6<<'.'\n\n.\n\n.\n\n.";

/** Bash up to 5.0 writes here-documents to files, so there process substitution makes the pipes. */
const FALL_BACK_IN_BASH = `[ -p /proc/self/fd/4 ] || [ -z "$BASH_VERSION" ] || {
  set +o posix
  eval 'exec 4< <(echo); wait $!; exec 5< <(echo); wait $!; exec 6< <(echo); wait $!'
}`;

/**
 * Discards the empty line in each pipe, and reopens 5 and 6 for writing. The shell must hold their
 * write ends from now on, since a reader would otherwise see the end of the pipe at once.
 */
const EMPTY_AND_REOPEN = `[ -p /proc/self/fd/4 ] && {
  read -r ETASK_WORD <&4; read -r ETASK_WORD <&5; read -r ETASK_WORD <&6
  exec 5>/proc/self/fd/5 6>/proc/self/fd/6
}`;

/** Shell script that creates a pipe for reading at descriptor 4, and two for writing at 5 and 6. */
export const MAKE_PIPES: string = USES_REAL_PIPES
  ? `\n${OPEN_HERE_DOCUMENTS}\n${FALL_BACK_IN_BASH}\n${EMPTY_AND_REOPEN}\n`
  : "";

/**
 * Shell script that makes the pipes its standard streams. Before it, the shell must have read
 * `RealPipes.descriptors` into its one variable, `ETASK_WORD`. If that is empty, it keeps the
 * sockets.
 */
export const TAKE_PIPES = `
case $ETASK_WORD in *4*) exec 0<&4;; esac
case $ETASK_WORD in *56) exec 1>&5 2>&6;; esac
exec 4<&- 5<&- 6<&-
`;

/** Opens the other ends of the pipes that a shell has created; `undefined` if there are none. */
export function openPipes(shellPid: number, withInput: boolean): RealPipes | undefined {
  if (!USES_REAL_PIPES) return undefined;
  const opened: number[] = [];
  const open = (shellFd: number, flags: number) => {
    const fd = openSync(`/proc/${shellPid}/fd/${shellFd}`, flags);
    opened.push(fd);
    if (!fstatSync(fd).isFIFO()) throw new Error("The shell did not create the pipes.");
    return fd;
  };
  try {
    const [stdout, stderr] = [open(5, constants.O_RDONLY), open(6, constants.O_RDONLY)];
    const stdin = withInput ? open(4, constants.O_WRONLY) : undefined;
    return {
      descriptors: withInput ? "456" : "56",
      stdin: stdin === undefined ? undefined : socketOf(stdin, "writable"),
      stdout: socketOf(stdout, "readable"),
      stderr: socketOf(stderr, "readable"),
    };
  } catch {
    for (const fd of opened) closeSync(fd);
    return undefined;
  }
}

function socketOf(fd: number, direction: "readable" | "writable"): Socket {
  return new Socket({ fd, readable: direction === "readable", writable: direction === "writable" });
}
