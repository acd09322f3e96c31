/** Samples items evenly, so that one large group does not hide the others. */

/** The first item of each list, then the second of each, and so on. */
export function interleave<Item>(lists: Iterable<readonly Item[]>): Item[] {
  return [...lists]
    .flatMap((list) => [...list.entries()])
    .sort(([a], [b]) => a - b)
    .map(([, item]) => item);
}

/** Up to `most` items at even distances. Consecutive values of `iteration` cover all items. */
export function spreadOver<Item>(items: readonly Item[], most: number, iteration = 0): Item[] {
  if (most < 1) return [];
  const stride = Math.ceil(items.length / most);
  return items.filter((_, index) => index % stride === iteration % stride);
}
