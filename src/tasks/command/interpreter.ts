import { createReadStream } from "node:fs";
import { basename } from "node:path";
import { text } from "node:stream/consumers";
import { messageOf } from "../../base/errors.ts";
import { CommandNotExecutableError } from "./command-errors.ts";
import { findProgram } from "./find-program.ts";

/** @throws CommandNotExecutableError when `program` is a script whose `#!` line cannot work. */
export async function requireInterpreter(
  program: string,
  cwd: string,
  path: string | undefined,
): Promise<void> {
  // A binary may be executable without being readable.
  const head = await text(createReadStream(program, { end: 255, encoding: "latin1" })).catch(
    () => "",
  );
  const [line = ""] = head.split("\n");
  if (!line.startsWith("#!")) {
    // The shell would run it as a shell script.
    if (!program.endsWith(".py")) return;
    throw new CommandNotExecutableError(`${program} must begin with #!/usr/bin/env python3`);
  }
  if (line.endsWith("\r")) {
    throw new CommandNotExecutableError(`${program} has Windows line endings. Save it with LF.`);
  }
  const [interpreter = "", argument = ""] = line.slice(2).trim().split(/\s+/);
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
