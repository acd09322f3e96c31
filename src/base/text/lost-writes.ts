/** Says which writes a store has lost: those after `from`, if that is known, and before `at`. */
export function lostWritesText({ from, at }: { from?: number | undefined; at: number }): string {
  const end = new Date(at).toISOString();
  const span = from ? `between ${new Date(from).toISOString()} and ${end}` : `before ${end}`;
  const start = from ? "" : ", from an unknown time on";
  return `the store has lost writes in a failover or restore: some or all made ${span}${start}`;
}
