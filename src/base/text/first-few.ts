/** The first few of many names and the number of the others; "none" for an empty list. */
export function firstFew(names: readonly string[], shownMax = 20): string {
  const more = names.length - shownMax;
  const first = names.slice(0, shownMax).join(", ") || "none";
  return more > 0 ? `${first} and ${more} more` : first;
}
