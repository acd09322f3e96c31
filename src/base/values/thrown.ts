import { types } from "node:util";

/**
 * Whether a value is an error, also of another realm, as in Jest and `node:vm`. There a
 * DOMException, such as that of an aborted `fetch`, is recognised by its fields only. A proxy may
 * throw when read.
 */
export function isError(thrown: unknown): thrown is Error {
  try {
    if (types.isNativeError(thrown) || thrown instanceof Error) return true;
    const { name, message, stack } = Object(thrown) as Partial<Error>;
    return [name, message, stack].every((member) => typeof member === "string");
  } catch {
    return false;
  }
}
