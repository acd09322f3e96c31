/** The version of this package; a test compares it with package.json. */
export const VERSION = "0.12.0";

/** Whether a version is older than `other`. */
export function isOlderVersion(version: string, other: string): boolean {
  const own = version.split(".").map(Number.parseFloat);
  const differences = other.split(".").map((part, index) => (own[index] ?? 0) - Number(part));
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}
