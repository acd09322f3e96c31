/** Tells the failures of one task type apart by their errors, so that one does not hide another. */

/** Most findings about the failures of one type. */
export const ERROR_GROUPS_MAX = 5;

/** Failures with the same subject. The group without a subject collects the rarest ones. */
export interface AlikeFailures<Item> {
  readonly subject: string | undefined;
  readonly items: readonly Item[];
}

/** The largest groups first. Of equally large ones, the first in `items` comes first. */
export function errorGroups<Item>(
  items: readonly Item[],
  subjectOf: (item: Item) => string,
  most: number = ERROR_GROUPS_MAX,
): AlikeFailures<Item>[] {
  const groups = [...Map.groupBy(items, subjectOf)]
    .map(([subject, alike]) => ({ subject, items: alike }))
    .sort((a, b) => b.items.length - a.items.length);
  if (groups.length <= most) return groups;
  const named = groups.slice(0, most - 1);
  const subjects = new Set(named.map(({ subject }) => subject));
  const others = items.filter((item) => !subjects.has(subjectOf(item)));
  return [...named, { subject: undefined, items: others }];
}
