/** Describes the table of operations in OpenAPI 3.1. */
import type { Field, FieldType, InputFields } from "../app/operations/fields.ts";
import { fieldsOf, type Operation } from "../app/operations/operation.ts";
import { OPERATIONS } from "../app/operations/table.ts";
import { VERSION } from "../base/version.ts";

const SCHEMAS: Readonly<Record<FieldType, object>> = {
  text: { type: "string" },
  integer: { type: "integer" },
  boolean: { type: "boolean" },
  duration: { type: ["string", "integer"], examples: ["30s"] },
  time: { type: "string", format: "date-time" },
  age: { type: ["string", "integer"], examples: ["10m"] },
  moment: { type: ["string", "integer"], examples: ["3m"] },
  json: {},
};

/** The document for `api/openapi.json`. */
export function openApiDocument(): object {
  const paths = Object.entries(OPERATIONS).map(([name, operation]) => [
    `/${name}`,
    { post: routeOf(name, operation) },
  ]);
  const { text } = SCHEMAS;
  const write = { id: text, applied: { enum: ["no", "unknown"] } };
  const missing = { type: "array", items: { properties: { index: SCHEMAS.integer, ...write } } };
  const properties = { code: text, message: text, ...write, missing };
  const error = contentOf({ type: "object", required: ["code", "message"], properties });
  return {
    openapi: "3.1.0",
    info: { title: "etask", version: VERSION },
    servers: [{ url: "." }],
    security: [{ token: [] }],
    paths: Object.fromEntries(paths),
    components: {
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
      responses: { Refused: { description: "An error, with one of etask's codes.", ...error } },
    },
  };
}

function routeOf(name: string, operation: Operation): object {
  const { help, right, args = {}, returns } = operation;
  const input = { ...objectOf(fieldsOf(operation)), required: Object.keys(args) };
  return {
    operationId: name,
    tags: name.split(".", 1),
    summary: help,
    description: `Needs the right "${right}".`,
    requestBody: { required: true, ...contentOf(input) },
    responses: {
      200: { description: returns, ...contentOf({ type: "object" }) },
      default: { $ref: "#/components/responses/Refused" },
    },
  };
}

function objectOf(fields: InputFields): object {
  const properties = Object.entries(fields).map(([name, field]) => [name, schemaOf(field)]);
  return {
    type: "object",
    properties: Object.fromEntries(properties),
    additionalProperties: false,
  };
}

function schemaOf({ type, help, choices, list, nullable, fields }: Field): object {
  const one = fields ? objectOf(fields) : { ...SCHEMAS[type], ...(choices && { enum: choices }) };
  const several = { type: "array", items: one };
  if (list) return { description: help, ...(fields ? several : { anyOf: [one, several] }) };
  const mayBeNull = nullable && type !== "json";
  return { description: help, ...(mayBeNull ? { anyOf: [one, { type: "null" }] } : one) };
}

function contentOf(schema: object): object {
  return { content: { "application/json": { schema } } };
}
