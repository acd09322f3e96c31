/**
 * Builds the input schema of a `group` or `each` from the schemas of its tasks, so that an input
 * which one of them would reject is refused when it is enqueued.
 */
import type { StandardSchemaV1 } from "@standard-schema/spec";

type Schema = StandardSchemaV1 | undefined;

/** The schema of an input that several tasks get; `undefined` if none of them has one. */
export function schemaOfAll(schemas: readonly Schema[]): Schema {
  const own = schemas.filter((schema) => schema !== undefined);
  if (own.length === 0) return undefined;
  return schemaBy(async (value) =>
    (await Promise.all(own.map((one) => issuesOf(one, value)))).flat(),
  );
}

/** The schema of a list of inputs of one task. */
export function schemaOfEach(schema: Schema): StandardSchemaV1 {
  return schemaBy(async (value) => {
    if (!Array.isArray(value)) return [{ message: "each() needs a list of inputs" }];
    const issues: StandardSchemaV1.Issue[] = [];
    for (const [index, input] of schema ? value.entries() : []) {
      for (const issue of await issuesOf(schema as StandardSchemaV1, input)) {
        issues.push({ ...issue, path: [index, ...(issue.path ?? [])] });
      }
    }
    return issues;
  });
}

/**
 * Makes a schema from a function that lists issues. The schema only validates, and returns the
 * value unchanged, because each task later transforms it with its own schema.
 */
function schemaBy(
  issuesIn: (value: unknown) => Promise<readonly StandardSchemaV1.Issue[]>,
): StandardSchemaV1 {
  const validate = async (value: unknown) => {
    const issues = await issuesIn(value);
    return issues.length > 0 ? { issues } : { value };
  };
  return { "~standard": { version: 1, vendor: "etask", validate } };
}

async function issuesOf(
  schema: StandardSchemaV1,
  value: unknown,
): Promise<readonly StandardSchemaV1.Issue[]> {
  return (await schema["~standard"].validate(value)).issues ?? [];
}
