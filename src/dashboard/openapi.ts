/**
 * Generates the OpenAPI 3.1 document of the HTTP API from the table of operations. Each operation,
 * such as `tasks.retry`, becomes one POST route with its input fields, response and required
 * rights.
 */
import type { Field, FieldType, InputFields } from "../app/operations/field.ts";
import { takesLimits } from "../app/operations/fields.ts";
import { fieldsOf, type Operation } from "../app/operations/operation.ts";
import { OPERATIONS } from "../app/operations/table.ts";
import { RIGHTS, type Right } from "../base/security/rights.ts";
import { VERSION } from "../base/version.ts";
import { ANSWER_SCHEMAS, NAMED_SCHEMAS } from "./generated/answers.ts";

/** Without a format, generators use 32 bits, which is too few for revisions and milliseconds. */
const INTEGER = { type: "integer", format: "int64" };
const TEXT_OR_INTEGER = { anyOf: [{ type: "string" }, INTEGER] };

const SCHEMAS: Readonly<Record<FieldType, object>> = {
  text: { type: "string" },
  texts: { type: "array", items: { type: "string" } },
  integer: INTEGER,
  boolean: { type: "boolean" },
  duration: { ...TEXT_OR_INTEGER, examples: ["30s"] },
  time: { type: "string", format: "date-time" },
  age: { ...TEXT_OR_INTEGER, examples: ["10m"] },
  moment: { ...TEXT_OR_INTEGER, examples: ["3m"] },
  json: {},
};

/** The document for `api/openapi.json`. */
export function openApiDocument(): object {
  const paths = Object.entries(OPERATIONS).map(([name, operation]) => [
    `/${name}`,
    { post: routeOf(name, operation) },
  ]);
  const { text } = SCHEMAS;
  const write = { id: text, applied: { ...text, enum: ["no", "unknown"] } };
  const item = { type: "object", properties: { index: INTEGER, ...write } };
  const missing = { type: "array", items: item };
  const properties = { code: text, message: text, ...write, missing };
  const error = contentOf({ type: "object", required: ["code", "message"], properties });
  return {
    openapi: "3.1.0",
    info: { title: "etask", version: VERSION },
    servers: [{ url: "." }],
    security: [{ token: [] }],
    paths: Object.fromEntries(paths),
    components: {
      schemas: NAMED_SCHEMAS,
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
      responses: { Refused: { description: "An error, with one of etask's codes.", ...error } },
    },
  };
}

function routeOf(name: string, operation: Operation): object {
  const { help, right, args = {}, returns } = operation;
  const rights = [...new Set([right, ...Object.values(args).flatMap((arg) => arg.right ?? [])])];
  const input = { ...objectOf(fieldsOf(operation)), required: Object.keys(args) };
  return {
    operationId: name,
    tags: name.split(".", 1),
    summary: help,
    description: rightsText(operation, rights),
    security: [{ token: rights }],
    requestBody: { required: true, ...contentOf(input) },
    responses: {
      200: { description: returns, ...contentOf(ANSWER_SCHEMAS[name] ?? { type: "object" }) },
      default: { $ref: "#/components/responses/Refused" },
    },
  };
}

/** Names the rights that every request needs, and then those that depend on its fields. */
function rightsText(operation: Operation, always: readonly Right[]): string {
  const names = always.map((right) => `"${right}"`).join(" and ");
  const sentences = [`Needs the ${always.length === 1 ? "right" : "rights"} ${names}.`];
  for (const right of RIGHTS.filter((each) => !always.includes(each))) {
    const paths = pathsNeeding(right, fieldsOf(operation));
    if (paths.length > 0) sentences.push(`Also needs "${right}" for ${paths.join(", ")}.`);
  }
  if (takesLimits(operation)) sentences.push('Also needs "configure" for a new limit.');
  return sentences.join(" ");
}

function pathsNeeding(right: Right, fields: InputFields): readonly string[] {
  return Object.entries(fields).flatMap(([name, field]) => {
    if (field.right === right) return [name];
    return pathsNeeding(right, field.fields ?? {}).map((path) => `${name}.${path}`);
  });
}

function objectOf(fields: InputFields): object {
  const properties = Object.entries(fields).map(([name, field]) => [name, schemaOf(field)]);
  return {
    type: "object",
    properties: Object.fromEntries(properties),
    additionalProperties: false,
  };
}

/** A `list` field takes an array or, unless its items are objects, also a single value. */
function schemaOf(field: Field): object {
  const { type, help, choices, list, itemsMax, nullable, scope, mayBeEmpty, fields } = field;
  const needsText = scope && !mayBeEmpty && type === "text" && !choices;
  const one = fields
    ? objectOf(fields)
    : { ...SCHEMAS[type], ...(choices && { enum: choices }), ...(needsText && { minLength: 1 }) };
  const several = { type: "array", items: one, ...(itemsMax && { maxItems: itemsMax }) };
  if (list) return { description: help, ...(fields ? several : { anyOf: [one, several] }) };
  const mayBeNull = nullable && type !== "json";
  return { description: help, ...(mayBeNull ? { anyOf: [one, { type: "null" }] } : one) };
}

function contentOf(schema: object): object {
  return { content: { "application/json": { schema } } };
}
