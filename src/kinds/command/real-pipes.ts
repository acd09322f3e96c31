/**
 * Connects a program's standard streams to this process through real pipes.
 *
 * Node's "pipes" are really socket pairs. On Linux, a program then cannot open `/dev/stdin`,
 * `/dev/stdout` or `/dev/stderr`, and bash mistakes the socket for a remote login and runs
 * `.bashrc`.
 *
 * Node cannot create a pipe, but a shell does so for each short here-document. Programs are started
 * through a shell anyway, so that shell creates three pipes ({@link MAKE_PIPES}). This process
 * opens their other ends through `/proc` ({@link openPipes}). The shell then makes them its
 * standard streams ({@link TAKE_PIPES}) and executes the program. Bash up to 5.0 writes
 * here-documents to files, so process substitution is used there. `mkfifo` would need another
 * process and a writable folder, and a program that opens `/dev/stdin` late would block forever.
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
  /** The line that tells the shell which descriptors to use; see {@link TAKE_PIPES}. */
  readonly word: string;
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

/**
 * Shell script that creates a pipe for reading at descriptor 4, and two for writing at 5 and 6. The
 * shell keeps the write ends open, since a reader would otherwise see the end of the pipe at once.
 */
export const MAKE_PIPES: string = !USES_REAL_PIPES
  ? ""
  : `
command exec 4<<'.' 5<<'.' 6<<'.'

.

.

.
[ -p /proc/self/fd/4 ] || [ -z "$BASH_VERSION" ] || {
  set +o posix
  eval 'exec 4< <(echo); wait $!; exec 5< <(echo); wait $!; exec 6< <(echo); wait $!'
}
[ -p /proc/self/fd/4 ] && {
  read -r ETASK_WORD <&4; read -r ETASK_WORD <&5; read -r ETASK_WORD <&6
  exec 5>/proc/self/fd/5 6>/proc/self/fd/6
}
`;

/** Shell script that continues with the descriptors named by `$ETASK_WORD`. */
export const TAKE_PIPES = `
case $ETASK_WORD in *4*) exec 0<&4;; esac
case $ETASK_WORD in *56) exec 1>&5 2>&6;; esac
exec 4<&- 5<&- 6<&-
`;

/** Opens the other ends of the pipes that a shell has created; `undefined` if there are none. */
export function openPipes(shell: number, withInput: boolean): RealPipes | undefined {
  if (!USES_REAL_PIPES) return undefined;
  const opened: number[] = [];
  const open = (end: number, flags: number) => {
    const fd = openSync(`/proc/${shell}/fd/${end}`, flags);
    opened.push(fd);
    if (!fstatSync(fd).isFIFO()) throw new Error("The shell did not create the pipes.");
    return fd;
  };
  try {
    const [stdout, stderr] = [open(5, constants.O_RDONLY), open(6, constants.O_RDONLY)];
    const stdin = withInput ? open(4, constants.O_WRONLY) : undefined;
    return {
      word: withInput ? "456" : "56",
      stdin: stdin === undefined ? undefined : socketOf(stdin, "writable"),
      stdout: socketOf(stdout, "readable"),
      stderr: socketOf(stderr, "readable"),
    };
  } catch {
    for (const fd of opened) closeSync(fd);
    return undefined;
  }
}

function socketOf(fd: number, way: "readable" | "writable"): Socket {
  return new Socket({ fd, readable: way === "readable", writable: way === "writable" });
}
