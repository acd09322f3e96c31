interface ListNode<Item> {
  readonly item: Item;
  before: ListNode<Item> | undefined;
  after: ListNode<Item> | undefined;
  isIn: boolean;
}

/**
 * A doubly linked list, for items that are added and removed thousands of times a second.
 *
 * A `Set` would be simpler, but under such churn V8 keeps replacing its hash table. The old tables
 * keep their items alive until the next full garbage collection, so each minor collection would
 * copy items that were removed long ago.
 */
export class LinkedList<Item> {
  #last: ListNode<Item> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** A copy of the items, oldest first. */
  get items(): Item[] {
    const items: Item[] = [];
    for (let link = this.#last; link; link = link.before) items.push(link.item);
    return items.reverse();
  }

  /** Adds an item. The returned function removes it, and may be called more than once. */
  add(item: Item): () => void {
    const link: ListNode<Item> = { item, before: this.#last, after: undefined, isIn: true };
    if (this.#last) this.#last.after = link;
    this.#last = link;
    this.#size += 1;
    return () => this.#remove(link);
  }

  #remove(link: ListNode<Item>): void {
    if (!link.isIn) return;
    const { before, after } = link;
    if (before) before.after = after;
    if (after) after.before = before;
    else this.#last = before;
    this.#size -= 1;
    link.isIn = false;
    // Otherwise a removed link in the old heap generation would keep all later ones alive.
    link.before = undefined;
    link.after = undefined;
  }
}
