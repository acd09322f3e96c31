import { execFile } from "node:child_process";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { ROOT } from "../../../scripts/setup.mjs";
import { makeSandbox } from "./command.ts";

/** The files of a project; an object is written as JSON. */
export type ProjectFiles = Readonly<Record<string, string | object>>;

/** A project with etask installed, whose commands get no store from the environment. */
export async function makeProject(files: ProjectFiles, node = process.execPath) {
  const sandbox = await makeSandbox();
  const path = (name: string) => join(sandbox.directory, name);
  for (const [name, content] of Object.entries({ "package.json": { type: "module" }, ...files })) {
    await mkdir(dirname(path(name)), { recursive: true });
    await writeFile(path(name), typeof content === "string" ? content : JSON.stringify(content));
  }
  await mkdir(path("node_modules"), { recursive: true });
  await symlink(ROOT, path("node_modules/etask"));
  const start = (command: string, env = {}, cwd = ".") => {
    const options = { node, cwd: path(cwd), env: { ETASK_STORE: undefined as never, ...env } };
    return sandbox.startWith(options, command.split(" "));
  };
  return {
    path,
    start,
    etask: (...given: Parameters<typeof start>) => start(...given).ended,
    node: (file: string, env = {}) =>
      promisify(execFile)(node, [file], { cwd: sandbox.directory, env }),
    [Symbol.asyncDispose]: sandbox[Symbol.asyncDispose],
  };
}
