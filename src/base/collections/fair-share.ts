/** Samples items evenly, so that one large group does not hide the others. */

/** The first item of each list, then the second of each, and so on. */
export function interleave<Item>(lists: Iterable<readonly Item[]>): Item[] {
  return [...lists]
    .flatMap((list) => [...list.entries()])
    .sort(([a], [b]) => a - b)
    .map(([, item]) => item);
}

/**
 * Picks up to `most` evenly spaced items. `iteration` shifts the selection, so that repeated calls
 * cover all items: of six items, `most` = 2 picks indexes 0 and 3, then 1 and 4, then 2 and 5.
 */
export function spreadOver<Item>(items: readonly Item[], most: number, iteration = 0): Item[] {
  if (most < 1) return [];
  const stride = Math.ceil(items.length / most);
  return items.filter((_, index) => index % stride === iteration % stride);
}
