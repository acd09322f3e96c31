import { types } from "node:util";

/**
 * Whether a value is an error, even one from another realm, as in Jest and `node:vm`, where
 * `instanceof` fails. A DOMException from there, such as that of an aborted `fetch`, is recognized
 * only by its fields. Never throws, even for a proxy that throws when it is read.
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
