export const LISTED = {
  "diagnosis/store-latency.ts probeStore: keyAbsent(key)": {
    why: "A probe: it times a guarded write, to a random key that nobody else has.",
  },
  "store/fresh-reads.ts #forgetIfRestored: keyAbsent('unused')": {
    why: "A probe: the commit only asks for the store's revision, and nobody writes its key.",
  },
};
