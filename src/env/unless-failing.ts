/** The result of `read`, unless it throws: a file or the working directory may be missing. */
export function unlessFailing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
