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

/** What one card or paragraph shows: items that are alike, and their consequences, alike too. */
export interface IncidentGroup<Item> {
  readonly alike: readonly [Item, ...Item[]];
  readonly consequences: readonly (readonly [Item, ...Item[]])[];
}

/**
 * Like {@link byCause}, but also joins the items for which `kindOf` returns the same text. Groups
 * that have consequences come first.
 */
export function byIncident<Item extends { readonly causedBy?: string | undefined }>(
  items: readonly Item[],
  keyOf: (item: Item) => string | undefined,
  kindOf: (item: Item) => string | undefined,
): IncidentGroup<Item>[] {
  const consequencesOf = new Map(byCause(items, keyOf).map((of) => [of.cause, of.consequences]));
  const joined = (some: Iterable<Item>) =>
    [...Map.groupBy(some, (item) => kindOf(item) ?? item).values()] as [Item, ...Item[]][];
  const groups = joined(consequencesOf.keys()).map((alike) => {
    return { alike, consequences: joined(alike.flatMap((item) => consequencesOf.get(item) ?? [])) };
  });
  const explains = ({ consequences }: IncidentGroup<Item>) => Number(consequences.length > 0);
  return groups.sort((a, b) => explains(b) - explains(a));
}
