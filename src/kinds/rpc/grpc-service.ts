/**
 * Loads the definition of the method that a `grpcTask` calls, from a `.proto` file or a compiled
 * descriptor set. This happens once, when the task is defined.
 */
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import {
  loadFileDescriptorSetFromBuffer,
  loadSync,
  type MethodDefinition,
  type Options,
  type PackageDefinition,
  type ServiceDefinition,
} from "@grpc/proto-loader";
import { InvalidOptionsError, messageOf } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { requireText, shown } from "../../base/values/options.ts";

/** A message as JSON data: 64-bit integers, enums and bytes (in base64) are text. */
export type GrpcMessage = Readonly<Record<string, unknown>>;

/** A service method in the form that a client needs. */
export type GrpcMethod = MethodDefinition<GrpcMessage, GrpcMessage>;

/** Identifies a gRPC method and the file that defines its service. */
export interface GrpcServiceOptions {
  /** A `.proto` file. Either this or `descriptor` is required. */
  readonly proto?: string | URL | undefined;
  /** Further folders in which to look for imports of `proto`. */
  readonly includeDirs?: readonly string[] | undefined;
  /**
   * A `FileDescriptorSet` with all imports, or the path of its file, as written by `protoc
   * --descriptor_set_out` and `buf build`.
   */
  readonly descriptor?: string | URL | Uint8Array | undefined;
  /** The fully qualified service name, such as `fleet.v1.Disks`. */
  readonly service: string;
  readonly method: string;
}

const NAME_LENGTH_MAX = 300;
/** Makes decoded messages plain JSON data, so that they can be stored as a task's result. */
const LOADER_OPTIONS: Options = {
  longs: String,
  enums: String,
  bytes: String,
  json: true,
  defaults: true,
};

/**
 * Finds a method that answers with one message or with a stream of them.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming what is missing or unreadable.
 */
export function loadMethod(options: GrpcServiceOptions): GrpcMethod {
  requireText("service", options.service, NAME_LENGTH_MAX);
  requireText("method", options.method, NAME_LENGTH_MAX);
  const definitions = load(options);
  const service = Object.hasOwn(definitions, options.service) && definitions[options.service];
  if (!service || !isService(service)) {
    const names = Object.keys(definitions).filter((name) => isService(definitions[name] ?? {}));
    throw missing("service", options.service, names);
  }
  const method = Object.hasOwn(service, options.method) ? service[options.method] : undefined;
  if (!method) throw missing("method", options.method, Object.keys(service));
  if (!method.requestStream) return method as unknown as GrpcMethod;
  throw new InvalidOptionsError(
    `method ${options.method} takes a stream of requests; a task can only call methods that take a ` +
      "single request.",
  );
}

function load(options: GrpcServiceOptions): PackageDefinition {
  const { proto, descriptor, includeDirs = [] } = options;
  if ((proto === undefined) === (descriptor === undefined)) {
    throw new InvalidOptionsError("grpcTask requires exactly one of proto and descriptor.");
  }
  const option = proto === undefined ? "descriptor" : "proto";
  try {
    if (proto !== undefined) {
      const path = pathOf("proto", proto);
      return loadSync(path, { ...LOADER_OPTIONS, includeDirs: [dirname(path), ...includeDirs] });
    }
    const bytes =
      descriptor instanceof Uint8Array ? descriptor : readFileSync(pathOf(option, descriptor));
    return loadFileDescriptorSetFromBuffer(Buffer.from(bytes), LOADER_OPTIONS);
  } catch (error) {
    if (error instanceof InvalidOptionsError) throw error;
    const why = messageOf(error);
    throw new InvalidOptionsError(`${option} cannot be read: ${why}.`, { cause: error });
  }
}

function pathOf(option: string, path: unknown): string {
  if (path instanceof URL && path.protocol === "file:") return fileURLToPath(path);
  if (typeof path === "string" && path !== "") return resolve(path);
  throw new InvalidOptionsError(`${option} must be a file path; got ${shown(path)}.`);
}

/** Tells services from messages and enums, whose definitions have a string in `format`. */
function isService(definition: object): definition is ServiceDefinition {
  return !("format" in definition) || typeof definition.format !== "string";
}

function missing(option: string, name: string, names: readonly string[]): InvalidOptionsError {
  return new InvalidOptionsError(
    `${option} ${shown(name)} is not in the proto definition; available: ${firstFew(names)}.`,
  );
}
