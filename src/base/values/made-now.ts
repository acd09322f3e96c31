/** Calls `make` now; the returned function gives its result, or throws its error, on each call. */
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
