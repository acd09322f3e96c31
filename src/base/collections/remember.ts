/**
 * Sets an entry of a map that remembers at most `sizeMax` entries, and drops the one that was set
 * longest ago if there are more.
 */
export function remember<Key, Value>(
  map: Map<Key, Value>,
  key: Key,
  value: Value,
  sizeMax: number,
): void {
  // Maps iterate in the order of insertion.
  map.delete(key);
  map.set(key, value);
  if (map.size > sizeMax) map.delete(map.keys().next().value as Key);
}
