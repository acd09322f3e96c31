/**
 * Recognizes the values of `Temporal` by their tag. That also covers those of another realm, as in
 * Jest, and of a polyfill. Users need no `lib` setting for the types. Nothing here may use the
 * global, which browsers and the builds of Node with a shared ICU lack.
 */

/** A value of the class `Temporal.${Kind}`. Its `toString` gives ISO 8601 text. */
export interface TemporalValue<Kind extends string> {
  readonly [Symbol.toStringTag]: `Temporal.${Kind}`;
}

/** The class of a `Temporal` value, such as `Instant`; `undefined` for any other value. */
export function temporalKindOf(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const tag: unknown = Reflect.get(value, Symbol.toStringTag);
  return typeof tag === "string" ? /^Temporal\.(\w+)$/.exec(tag)?.[1] : undefined;
}
