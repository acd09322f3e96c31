/** An item, and those that follow from it. */
export interface CauseGroup<Item> {
  readonly cause: Item;
  readonly consequences: readonly Item[];
}

/**
 * Groups items, such as the findings of a diagnosis, under their root causes. An item's `causedBy`
 * holds the key (`keyOf`) of the item that caused it. An item without a cause, or whose cause is
 * not in the list or has a cause itself, heads a group of its own. Groups are ordered by their
 * first member in `items`.
 */
export function byCause<Item extends { readonly causedBy?: string | undefined }>(
  items: readonly Item[],
  keyOf: (item: Item) => string | undefined,
): CauseGroup<Item>[] {
  const causes = new Map(items.flatMap((item) => (item.causedBy ? [] : [[keyOf(item), item]])));
  const groups = new Map<Item, Item[]>();
  for (const item of items) {
    const cause = (item.causedBy && causes.get(item.causedBy)) || item;
    const consequences = groups.get(cause) ?? [];
    if (cause !== item) consequences.push(item);
    groups.set(cause, consequences);
  }
  return [...groups].map(([cause, consequences]) => ({ cause, consequences }));
}
