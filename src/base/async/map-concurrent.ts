const AT_ONCE = 16;

/** Maps a list with a bounded number of concurrent calls; results keep the list's order. */
export async function mapConcurrent<In, Out>(
  items: readonly In[],
  map: (item: In) => Promise<Out>,
  atOnce: number = AT_ONCE,
): Promise<Out[]> {
  const results = new Array<Out>(items.length);
  const pending = items.entries();
  const loop = async () => {
    for (const [index, item] of pending) results[index] = await map(item);
  };
  if (items.length === 1) await loop();
  else await Promise.all(items.slice(0, atOnce).map(loop));
  return results;
}
