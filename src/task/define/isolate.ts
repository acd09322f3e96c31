/**
 * Validates the option `isolate`, which runs a task's handler outside the worker's own thread, so
 * that etask can kill it. The thread or child process that runs the handler is called a *runner*.
 */
import { isAbsolute } from "node:path";
import { pathToFileURL } from "node:url";
import { InvalidOptionsError } from "../../base/errors.ts";
import { type ByteSize, byteSize } from "../../base/values/byte-size.ts";
import { requireKnownKeys, requireOneOf, shown } from "../../base/values/options.ts";

/** Where a handler runs: in the worker itself, in a thread, or in a process of its own. */
export type IsolateKind = "inline" | "thread" | "process";

/** Where a handler runs, and how much memory it may use there. */
export interface IsolateOptions {
  /** Where the handler runs: `"inline"` in the worker, or in a `"thread"` or `"process"`. */
  readonly kind: IsolateKind;
  /**
   * The memory limit of the thread or process, up to 64 GiB. It covers a thread's JavaScript heap
   * (at least 32 MiB), or all memory of a process (at least 192 MiB). Default: the worker's
   * `isolation.memory`, which is 512 MiB unless you set it.
   */
  readonly memory?: ByteSize | undefined;
  /**
   * The module that exports the task: `import.meta.url` there, or an absolute path. Default: the
   * one in which the task was defined.
   */
  readonly module?: string | undefined;
}

/** {@link IsolateOptions} of a task that does not run inline, checked. */
export interface ResolvedIsolate {
  readonly kind: "thread" | "process";
  readonly memoryBytes: number | undefined;
  /** The `file:` URL of the module that exports the task. */
  readonly module: string | undefined;
}

/** The lowest memory limit of a runner. In a process, Node and a few packages use half of it. */
export const RUNNER_BYTES_MIN: Readonly<Record<"thread" | "process", number>> = {
  thread: 32 * 1_048_576,
  process: 192 * 1_048_576,
};
/** The highest memory limit of a runner. */
export const RUNNER_BYTES_MAX: number = 64 * 1_073_741_824;

const KINDS: readonly IsolateKind[] = ["inline", "thread", "process"];

/**
 * Reads a definition's `isolate`; `undefined` for a task that runs inline.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed.
 */
export function resolveIsolate(
  given: IsolateKind | IsolateOptions | undefined,
): ResolvedIsolate | undefined {
  if (given === undefined) return undefined;
  if (typeof given !== "object")
    return resolveIsolate({ kind: requireOneOf("isolate", given, KINDS) });
  requireKnownKeys("isolate", given, ["kind", "memory", "module"]);
  const kind = requireOneOf("isolate.kind", given.kind, KINDS);
  const { memory, module } = given;
  const min = RUNNER_BYTES_MIN[kind === "process" ? "process" : "thread"];
  const resolved = {
    memoryBytes:
      memory === undefined ? undefined : byteSize("isolate.memory", memory, min, RUNNER_BYTES_MAX),
    module: module === undefined ? undefined : requireModule(module),
  };
  return kind === "inline" ? undefined : { kind, ...resolved };
}

function requireModule(module: unknown): string {
  if (typeof module === "string" && /^file:\/\//.test(module)) return module;
  if (typeof module === "string" && isAbsolute(module)) return pathToFileURL(module).href;
  throw new InvalidOptionsError(
    "isolate.module must be the module that exports the task, as import.meta.url or an absolute " +
      `path; got ${shown(module)}.`,
  );
}
