/**
 * Computes a value now, but defers any error until the value is used. Calls `make` at once, and
 * returns a function that returns its result, or throws its error, on every call.
 */
export function madeNow<T>(make: () => T): () => T {
  try {
    const made = make();
    return () => made;
  } catch (error) {
    return () => {
      throw error;
    };
  }
}
