const AT_ONCE = 16;

/** Maps a list with a bounded number of concurrent calls; results keep the list's order. */
export async function inLanes<In, Out>(
  items: readonly In[],
  map: (item: In) => Promise<Out>,
  atOnce: number = AT_ONCE,
): Promise<Out[]> {
  const results = new Array<Out>(items.length);
  const pending = items.entries();
  const lane = async () => {
    for (const [index, item] of pending) results[index] = await map(item);
  };
  if (items.length === 1) await lane();
  else await Promise.all(items.slice(0, atOnce).map(lane));
  return results;
}
