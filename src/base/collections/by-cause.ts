/** An item, and those that follow from it. */
export interface CauseGroup<Item> {
  readonly cause: Item;
  readonly consequences: readonly Item[];
}

/**
 * Puts each item under the one that its `causedBy` names. An item whose cause is not in the list
 * stands alone. A group takes the position of its first member.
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
