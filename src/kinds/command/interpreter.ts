/**
 * Checks the first line of a script before it is run. A bad `#!` line, a byte-order mark or Windows
 * line endings would otherwise fail with a confusing message from the kernel or the shell.
 */
import { createReadStream } from "node:fs";
import { basename } from "node:path";
import { buffer } from "node:stream/consumers";
import { messageOf } from "../../base/errors.ts";
import { CommandNotExecutableError } from "./command-errors.ts";
import { findProgram } from "./find-program.ts";

/** The first bytes of a file, and what they show. The longer byte-order marks come first. */
const ENCODINGS: readonly (readonly [start: string, encoding: string])[] = [
  ["\xef\xbb\xbf", "UTF-8 with a byte-order mark (BOM)"],
  ["\xff\xfe\0\0", "UTF-32 with a byte-order mark (BOM)"],
  ["\0\0\xfe\xff", "UTF-32 with a byte-order mark (BOM)"],
  ["\xff\xfe", "UTF-16 with a byte-order mark (BOM)"],
  ["\xfe\xff", "UTF-16 with a byte-order mark (BOM)"],
  ["#\0!\0", "UTF-16"],
  ["\0#\0!", "UTF-16"],
];

/**
 * Matches the `#!` lines that a Windows line ending breaks: those in which the `\r` becomes part of
 * the interpreter's name, or of a shell's argument. `#!/usr/bin/perl -w`, for example, still works.
 */
const BROKEN_BY_RETURN = /^#![ \t]*(\S+|\S*\/env[ \t]+[^-\s]\S*|\S*sh[ \t].*)\r\n/;

/**
 * Refuses a script that an editor has saved in a form that cannot run. The kernel does not see a
 * `#!` line behind a byte-order mark, so `/bin/sh` would run the script, whatever its language.
 *
 * @throws CommandNotExecutableError for a byte-order mark, UTF-16 or Windows line endings.
 */
export async function refuseWindowsText(program: string): Promise<void> {
  const head = (await headOf(program)).toString("latin1");
  if (BROKEN_BY_RETURN.test(head)) throw lineEndingsError(program);
  const [, encoding] = ENCODINGS.find(([start]) => head.startsWith(start)) ?? [];
  if (encoding === undefined) return;
  throw new CommandNotExecutableError(
    `${program} is saved as ${encoding}, so the system cannot read its first line. Save it as ` +
      "UTF-8 without a byte-order mark.",
  );
}

/** @throws CommandNotExecutableError when `program` is a script whose `#!` line cannot work. */
export async function requireInterpreter(
  program: string,
  cwd: string,
  path: string | undefined,
): Promise<void> {
  await refuseWindowsText(program);
  const [line = ""] = (await headOf(program)).toString().split("\n");
  if (!line.startsWith("#!")) {
    // The shell would run it as a shell script.
    if (!program.endsWith(".py")) return;
    throw new CommandNotExecutableError(`${program} must begin with #!/usr/bin/env python3`);
  }
  if (line.endsWith("\r")) throw lineEndingsError(program);
  // For the kernel, other white space is part of a name.
  const [interpreter = "", argument = ""] = line.slice(2).match(/[^ \t]+/g) ?? [];
  try {
    await findProgram(interpreter, cwd, path);
    if (basename(interpreter) === "env" && /^\w[^=]*$/.test(argument)) {
      await findProgram(argument, cwd, path);
    }
  } catch (cause) {
    throw new CommandNotExecutableError(
      `The interpreter of ${program} cannot be started. ${messageOf(cause)}`,
      { cause },
    );
  }
}

function lineEndingsError(program: string): CommandNotExecutableError {
  return new CommandNotExecutableError(`${program} has Windows line endings. Save it with LF.`);
}

function headOf(program: string): Promise<Buffer> {
  // A binary may be executable without being readable.
  return buffer(createReadStream(program, { end: 255 })).catch(() => Buffer.alloc(0));
}
