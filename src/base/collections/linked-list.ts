interface Link<Item> {
  readonly item: Item;
  before: Link<Item> | undefined;
  after: Link<Item> | undefined;
  isIn: boolean;
}

/**
 * A doubly linked list, for items that are added and removed thousands of times a second.
 *
 * A `Set` keeps replacing its table then, and old tables keep what they held alive until the next
 * full garbage collection: each minor one would copy items that were removed long ago.
 */
export class LinkedList<Item> {
  #last: Link<Item> | undefined;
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
    const link: Link<Item> = { item, before: this.#last, after: undefined, isIn: true };
    if (this.#last) this.#last.after = link;
    this.#last = link;
    this.#size += 1;
    return () => this.#remove(link);
  }

  #remove(link: Link<Item>): void {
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
