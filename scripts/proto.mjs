// Generates code from .proto files: `npm run proto`. src/kinds/rpc/proto/generated/agent.ts is
// proto/etask/agent.proto as a value for @grpc/proto-loader, so that no file has to be found at run
// time. src/store/etcd/proto/generated/etcd.ts is the codec of etcd.proto.
//
// protobufjs parses the file for the codec, but the code is printed here, because the output of
// protobufjs' own command line is unsuitable: it is JavaScript with a separate .d.ts, which `tsc`
// neither emits nor checks beside TypeScript sources; it reads every 64-bit integer as a `Long`
// object; and it writes a misspelt enum name as 0, which for etcd is another, valid comparison.
// This script prints one strict TypeScript file, in which requests can only be written and
// responses only be read. test/stores/etcd/codec.test.ts compares it with protobufjs' reflection.
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import protobuf from "protobufjs";

/** @import { Enum, Field, NamespaceBase, ReflectionObject, Type } from "protobufjs" */
/**
 * The type of a field, the code that reads and writes it, and its default value.
 * @typedef {{ type: string, wire: number, absent: string, read: string, write: Write }} Shape
 * @typedef {(value: string) => string} Write
 */

const ETCD_SOURCE = new URL("../src/store/etcd/proto/etcd.proto", import.meta.url);
const ETCD_TARGET = new URL("../src/store/etcd/proto/generated/etcd.ts", import.meta.url);
const AGENT_SOURCE = new URL("../proto/etask/agent.proto", import.meta.url);
const AGENT_TARGET = new URL("../src/kinds/rpc/proto/generated/agent.ts", import.meta.url);

/** Requests and responses that travel only inside others, and so get no encoder or decoder. */
export const NESTED_ONLY = [
  ...["PutRequest", "PutResponse", "DeleteRangeRequest", "DeleteRangeResponse"],
  ...["WatchCreateRequest", "WatchCancelRequest", "WatchProgressRequest"],
];

/**
 * The TypeScript source of the descriptor of agent.proto's text.
 * @param {string} text
 */
export function generateDescriptor(text) {
  const { root } = protobuf.parse(text);
  const chunks = [
    "// Made from agent.proto by scripts/proto.mjs; not edited by hand.",
    `export const agentDescriptor: object = ${JSON.stringify(root.toJSON(), null, 2)};`,
  ];
  return `${chunks.join("\n\n")}\n`;
}

/**
 * The TypeScript source for a .proto text.
 * @param {string} text
 */
export function generateCodec(text) {
  const { root } = protobuf.parse(text, { keepCase: true });
  root.resolveAll();
  /** @type {Type[]} */
  const types = [];
  visit(root, (object) => {
    if (object instanceof protobuf.Type) types.push(object);
  });
  /** @param {Type} type */
  const isRequest = (type) => type.name.endsWith("Request");
  const written = closure(types.filter(isRequest));
  const read = closure(types.filter((type) => !isRequest(type) && type.name.endsWith("Response")));
  const enums = new Set();
  for (const type of [...written, ...read]) {
    for (const field of type.fieldsArray) {
      if (field.resolvedType instanceof protobuf.Enum) enums.add(field.resolvedType);
    }
  }
  const chunks = [
    "// Made from etcd.proto by scripts/proto.mjs; not edited by hand.",
    'import * as wire from "../wire.ts";',
    "const EMPTY = new Uint8Array();",
    ...[...enums].map(printEnum),
    ...types.filter((type) => written.has(type)).map(printWriter),
    ...types.filter((type) => read.has(type)).map(printReader),
  ];
  return `${chunks.join("\n\n")}\n`;
}

/**
 * @param {NamespaceBase} namespace
 * @param {(object: ReflectionObject) => void} action
 */
function visit(namespace, action) {
  for (const object of namespace.nestedArray) {
    action(object);
    if (object instanceof protobuf.Namespace) visit(object, action);
  }
}

/** @param {Type[]} types */
function closure(types) {
  const found = new Set();
  const queue = [...types];
  for (let type = queue.pop(); type; type = queue.pop()) {
    if (found.has(type)) continue;
    found.add(type);
    for (const { resolvedType } of type.fieldsArray) {
      if (resolvedType instanceof protobuf.Type) queue.push(resolvedType);
    }
  }
  return found;
}

/** @param {Enum} type */
function printEnum({ name, values }) {
  const members = Object.entries(values).map(([member, value]) => `  ${member}: ${value},`);
  const names = Object.keys(values).map((member) => `"${member}"`);
  return [
    `export type ${name} = ${names.join(" | ")};`,
    `const ${enumTable(name)}: Readonly<Record<${name}, number>> = {`,
    ...members,
    "};",
  ].join("\n");
}

/** @param {string} name */
function enumTable(name) {
  return `${name.charAt(0).toLowerCase()}${name.slice(1)}s`;
}

/** @param {Field} field */
function property(field) {
  const camel = field.name.replace(/_([a-z0-9])/g, (_, letter) => letter.toUpperCase());
  return /^[A-Z]+$/.test(camel) ? camel.toLowerCase() : camel;
}

/** @param {Field} field */
function isKey(field) {
  return field.type === "bytes" && (field.name === "key" || field.name === "range_end");
}

/**
 * @param {Field} field
 * @returns {Shape}
 */
function shape(field) {
  const { resolvedType, type } = field;
  if (resolvedType instanceof protobuf.Enum) {
    const table = enumTable(resolvedType.name);
    const first = Object.keys(resolvedType.values)[0];
    return {
      type: resolvedType.name,
      wire: 0,
      absent: `"${first}"`,
      read: `wire.enumName(${table}, reader.int32())`,
      write: (value) => `writer.int32(wire.enumNumber(${table}, ${value}))`,
    };
  }
  if (resolvedType instanceof protobuf.Type) {
    return {
      type: resolvedType.name,
      wire: 2,
      absent: "undefined",
      read: `read${resolvedType.name}(reader, reader.uint32() + reader.pos)`,
      write: (value) => `writer.fork();\n    write${resolvedType.name}(writer, ${value}).ldelim()`,
    };
  }
  if (isKey(field)) {
    return {
      type: "string",
      wire: 2,
      absent: '""',
      read: "wire.readKey(reader)",
      write: (value) => `wire.writeKey(writer, ${value})`,
    };
  }
  return scalar(type, field.options?.jstype === "JS_STRING");
}

/**
 * @param {string} type
 * @param {boolean} asText
 * @returns {Shape}
 */
function scalar(type, asText) {
  /** @type {Record<string, Omit<Shape, "read" | "write">>} */
  const known = {
    bool: { type: "boolean", wire: 0, absent: "false" },
    string: { type: "string", wire: 2, absent: '""' },
    bytes: { type: "Uint8Array", wire: 2, absent: "EMPTY" },
  };
  if (known[type]) {
    return {
      ...known[type],
      read: `reader.${type}()`,
      write: (value) => `writer.${type}(${value})`,
    };
  }
  if (type !== "int64" && type !== "uint64") throw new Error(`No rule for the type ${type}.`);
  if (asText) {
    const read = `wire.read${type === "int64" ? "Int64" : "Uint64"}Text(reader)`;
    return {
      type: "string",
      wire: 0,
      absent: '"0"',
      read,
      write: (value) => `wire.writeInt64Text(writer, ${value})`,
    };
  }
  return {
    type: "number",
    wire: 0,
    absent: "0",
    read: "wire.readSafeInteger(reader)",
    write: (value) => `wire.writeSafeInteger(writer, ${value})`,
  };
}

/**
 * @param {Field} field
 * @param {{ wire: number }} shape
 */
function tagOf(field, { wire }) {
  return (field.id << 3) | wire;
}

/**
 * @param {string} name
 * @param {string[]} members
 */
function printType(name, members) {
  return members.length > 0
    ? `export interface ${name} {\n${members.join("\n")}\n}`
    : `export type ${name} = Readonly<Record<string, never>>;`;
}

/** @param {Type} type */
function printWriter(type) {
  const { name, fieldsArray } = type;
  const members = fieldsArray.map((field) => {
    const one = shape(field).type;
    const typed = field.repeated ? `readonly ${one}[]` : one;
    return `  readonly ${property(field)}?: ${typed} | undefined;`;
  });
  const lines = fieldsArray.flatMap((field) => {
    const { write, absent, type: typed, ...rest } = shape(field);
    const value = `message.${property(field)}`;
    const tag = tagOf(field, rest);
    if (field.repeated) {
      const put = write("item");
      return [
        `  for (const item of ${value} ?? []) {`,
        `    writer.uint32(${tag});`,
        `    ${put};`,
        "  }",
      ];
    }
    // A member of a oneof is written even if it is 0, because its presence has a meaning.
    const skipsDefault = !field.partOf && absent !== "undefined" && typed !== "Uint8Array";
    const present = `${value} !== undefined`;
    const condition = skipsDefault ? `${present} && ${value} !== ${absent}` : present;
    return [`  if (${condition}) {`, `    writer.uint32(${tag});`, `    ${write(value)};`, "  }"];
  });
  const parameter = fieldsArray.length > 0 ? "message" : "_message";
  const chunks = [
    printType(name, members),
    `function write${name}(writer: wire.Writer, ${parameter}: ${name}): wire.Writer {\n` +
      `${lines.map((line) => `${line}\n`).join("")}  return writer;\n}`,
  ];
  if (name.endsWith("Request") && !NESTED_ONLY.includes(name)) {
    chunks.push(
      `export function encode${name}(message: ${name}, namespace?: string): Uint8Array {\n` +
        `  return write${name}(wire.createWriter(namespace), message).finish();\n}`,
    );
  }
  return chunks.join("\n\n");
}

/** @param {Type} type */
function printReader(type) {
  const { name, fieldsArray } = type;
  const shapes = fieldsArray.map((field) => {
    const { absent, ...rest } = shape(field);
    const initial = field.repeated ? "[]" : absent;
    const typed = field.repeated ? `${rest.type}[]` : rest.type;
    const full = initial === "undefined" ? `${typed} | undefined` : typed;
    return { ...rest, field, name: property(field), initial, typed: full };
  });
  const cases = shapes.flatMap((each) => [
    `      case ${tagOf(each.field, each)}:`,
    each.field.repeated
      ? `        message.${each.name}.push(${each.read});`
      : `        message.${each.name} = ${each.read};`,
    "        break;",
  ]);
  const members = shapes.map((each) => `  ${each.name}: ${each.typed};`);
  const chunks = [
    printType(name, members),
    [
      `function read${name}(reader: wire.Reader, end: number): ${name} {`,
      `  const message: ${name} = {`,
      ...shapes.map((each) => `    ${each.name}: ${each.initial},`),
      "  };",
      "  while (reader.pos < end) {",
      "    const tag = reader.uint32();",
      "    switch (tag) {",
      ...cases,
      "      default:",
      "        reader.skipType(tag & 7);",
      "    }",
      "  }",
      "  return message;",
      "}",
    ].join("\n"),
  ];
  if (name.endsWith("Response") && !NESTED_ONLY.includes(name)) {
    chunks.push(
      `export function decode${name}(bytes: Uint8Array, namespace?: string): ${name} {\n` +
        `  return read${name}(wire.createReader(bytes, namespace), bytes.length);\n}`,
    );
  }
  return chunks.join("\n\n");
}

if (import.meta.main) {
  for (const { source, target, generate } of [
    { source: ETCD_SOURCE, target: ETCD_TARGET, generate: generateCodec },
    { source: AGENT_SOURCE, target: AGENT_TARGET, generate: generateDescriptor },
  ]) {
    writeFileSync(target, generate(readFileSync(source, "utf8")));
    process.stdout.write(`wrote ${fileURLToPath(target)}\n`);
  }
}
