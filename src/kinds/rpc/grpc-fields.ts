/**
 * Checks the fields of a request. proto-loader's encoder picks the names that it knows and ignores
 * the rest, so a misspelt field, or one spelled as in the description, would silently arrive empty.
 *
 * Loaded with the first `grpcTask`: agents need no reflection.
 */
import { types } from "node:util";
import type { MessageTypeDefinition } from "@grpc/proto-loader";
import protobuf from "protobufjs";
import descriptor, { type IFileDescriptorProto } from "protobufjs/ext/descriptor/index.js";
import { firstFew } from "../../base/text/first-few.ts";
import { isPlain } from "../../base/values/payload.ts";
import type { GrpcMethod } from "./grpc-service.ts";

/** What a request may contain besides the fields of its message. */
export interface RequestRules {
  /** Whether further top-level fields are allowed, which are not meant for the service. */
  readonly spare: boolean;
  /** Whether the encoder expects maps as lists of keys and values. */
  readonly mapsAreLists: boolean;
}

interface FromDescriptor {
  fromDescriptor(set: { readonly file: readonly IFileDescriptorProto[] }): protobuf.Root;
}

const requestTypes = new WeakMap<GrpcMethod, protobuf.Type>();

/**
 * The request with its fields renamed for the encoder of `method`: `size_bytes` and `sizeBytes` are
 * equivalent.
 *
 * @throws Error naming a field that its message does not have, unless the field is empty.
 */
export function withKnownFields(
  method: GrpcMethod,
  request: unknown,
  rules: RequestRules,
): unknown {
  const type = requestTypes.get(method) ?? requestType(method);
  requestTypes.set(method, type);
  return rename(type, request, "", rules);
}

function requestType({ path, requestType }: GrpcMethod): protobuf.Type {
  const { fileDescriptorProtos } = requestType as MessageTypeDefinition<object, object>;
  const { FileDescriptorProto } = descriptor;
  const file = fileDescriptorProtos.map(
    (bytes): IFileDescriptorProto =>
      FileDescriptorProto.toObject(FileDescriptorProto.decode(bytes)),
  );
  // The import above adds this method. The names of the fields were already chosen by proto-loader.
  const { fromDescriptor } = protobuf.Root as unknown as FromDescriptor;
  const root = fromDescriptor({ file }).resolveAll();
  const [, service = "", method = ""] = path.split("/");
  return root.lookupService(service).methods[method]?.resolvedRequestType as protobuf.Type;
}

/** `path`: position of the message in the request, ending in a dot. */
function rename(type: protobuf.Type, message: unknown, path: string, rules: RequestRules): unknown {
  if (!hasMembers(message, path)) return message;
  if (type.fullName === ".google.protobuf.Any" && "@type" in message) {
    const { "@type": url, ...members } = message;
    return { ...(rename(packedType(type, url), members, path, rules) as object), "@type": url };
  }
  const result: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(message)) {
    if (value === undefined || value === null) continue;
    const field = fieldOf(type, name);
    if (field === undefined) {
      if (rules.spare && path === "") continue;
      const known = firstFew(type.fieldsArray.map((each) => each.name));
      throw new Error(
        `the field ${path}${name} is unknown; ${type.fullName.slice(1)} has ${known}`,
      );
    }
    // If both spellings are given, the encoder's own one counts.
    if (field.name !== name && (message[field.name] ?? undefined) !== undefined) continue;
    result[field.name] = valuesOf(field, value, `${path}${name}`, rules);
  }
  return result;
}

function valuesOf(
  field: protobuf.Field,
  value: unknown,
  path: string,
  rules: RequestRules,
): unknown {
  const { repeated } = field;
  const entry = field.resolvedType;
  // A description represents a map as a list of entries, which are messages with a key and a value.
  const map = entry instanceof protobuf.Type && entry.options?.map_entry === true;
  const resolvedType = map ? (entry.fields.value?.resolvedType ?? null) : entry;
  const within = (member: unknown, at: string) =>
    resolvedType instanceof protobuf.Type ? rename(resolvedType, member, `${at}.`, rules) : member;
  if (repeated && !map && Array.isArray(value)) {
    return value.map((member, index) => within(member, `${path}[${index}]`));
  }
  if (!map) return within(value, path);
  const list = Array.isArray(value);
  if (!list && !hasMembers(value, path)) return value;
  // A map may be given in either form.
  const entries = list ? value.map((each) => [each.key, each.value]) : Object.entries(value);
  const known = entries.map(([key, member]) => [key, within(member, `${path}.${key}`)]);
  if (rules.mapsAreLists) return known.map(([key, member]) => ({ key, value: member }));
  return Object.fromEntries(known);
}

function fieldOf(type: protobuf.Type, name: string): protobuf.Field | undefined {
  if (Object.hasOwn(type.fields, name)) return type.fields[name];
  return type.fieldsArray.find((field) => jsonName(field.name) === jsonName(name));
}

/** The field's name in protobuf's JSON format. */
function jsonName(name: string): string {
  return name.replace(/_+(.?)/g, (_, next: string) => next.toUpperCase());
}

function packedType(any: protobuf.Type, url: unknown): protobuf.Type {
  const name = String(url).replace(/^.*\//, "");
  const type = any.lookup(name, [protobuf.Type]);
  if (type instanceof protobuf.Type) return type;
  throw new Error(`@type refers to ${name.slice(0, 200)}, which is not in the proto definition`);
}

/**
 * Whether the fields of a value can be checked. An instance of a class is left to the encoder.
 *
 * @throws Error for a value in which the encoder would find no fields.
 */
function hasMembers(value: unknown, path: string): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  if (types.isDate(value) || types.isMap(value) || types.isSet(value)) {
    const where = path.replace(/\.$/, "");
    throw new Error(`${where} must be a plain object; got a ${value.constructor.name}`);
  }
  return isPlain(value);
}
