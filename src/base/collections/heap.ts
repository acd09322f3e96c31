/** A binary min-heap, ordered by `key`. */
export class Heap<Item extends { readonly key: string }> {
  readonly #items: Item[] = [];

  get first(): Item | undefined {
    return this.#items[0];
  }

  add(item: Item): void {
    let index = this.#items.length;
    while (index > 0) {
      const above = (index - 1) >> 1;
      const parent = this.#items[above] as Item;
      if (parent.key <= item.key) break;
      this.#items[index] = parent;
      index = above;
    }
    this.#items[index] = item;
  }

  removeFirst(): void {
    const items = this.#items;
    const last = items.pop();
    if (!last || items.length === 0) return;
    let index = 0;
    for (;;) {
      const [left, right] = [items[2 * index + 1], items[2 * index + 2]];
      const lower = left && right && right.key < left.key ? right : left;
      if (!lower || last.key <= lower.key) break;
      items[index] = lower;
      index = 2 * index + (lower === left ? 1 : 2);
    }
    items[index] = last;
  }
}
