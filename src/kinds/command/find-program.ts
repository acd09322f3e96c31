import { access, constants, stat } from "node:fs/promises";
import { delimiter, join, resolve } from "node:path";
import { shellWord } from "../../base/text/shell-word.ts";
import { CommandNotExecutableError, CommandNotFoundError } from "./command-errors.ts";

/** The search path if the program's environment has no `PATH`. */
const PATH_DEFAULT = "/usr/local/bin:/usr/bin:/bin";

/**
 * Finds the absolute path of a program: names are looked up in `path`, and anything with a slash is
 * relative to `cwd`.
 *
 * @throws CommandNotFoundError when the file or the directory `cwd` does not exist.
 * @throws CommandNotExecutableError when the file may not be executed, and always on Windows.
 */
export async function findProgram(
  program: string,
  cwd: string,
  path: string = PATH_DEFAULT,
): Promise<string> {
  if (process.platform === "win32") {
    throw new CommandNotExecutableError(
      `Cannot run ${program} on Windows: commands need /bin/sh and process groups. Run this ` +
        "worker or agent on Linux, macOS or WSL 2.",
    );
  }
  if ((await kindOf(cwd)) !== "directory") {
    throw new CommandNotFoundError(`The working directory ${cwd} does not exist.`);
  }
  const named = program.includes("/");
  const folders = named ? [""] : path.split(delimiter).filter((folder) => folder !== "");
  // The first match that is not executable, for the error message if no better one follows.
  let found: string | undefined;
  for (const folder of folders) {
    const candidate = resolve(cwd, join(folder, program));
    const kind = await kindOf(candidate);
    if (kind === "program") return candidate;
    if (kind === "file") found ??= candidate;
  }
  if (found !== undefined) {
    throw new CommandNotExecutableError(
      `${found} is not executable for the user that etask runs as. ` +
        `Run: chmod +x ${shellWord(found)}`,
    );
  }
  const where = named ? resolve(cwd, program) : `${program} in ${path}`;
  const hint = /\s/.test(program)
    ? " A string command is only the program name; pass arguments as a list: [program, " +
      "...arguments]."
    : "";
  throw new CommandNotFoundError(`Program not found: ${where}.${hint}`);
}

async function kindOf(path: string): Promise<"directory" | "program" | "file" | undefined> {
  const stats = await stat(path).catch(() => undefined);
  if (stats?.isDirectory()) return "directory";
  if (!stats?.isFile()) return undefined;
  const refusal = await access(path, constants.X_OK).catch((error: Error) => error);
  return refusal ? "file" : "program";
}
