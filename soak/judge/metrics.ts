/** A measurement that must not grow for ever. */
export interface Metric {
  readonly title: string;
  readonly unit: string;
  /** Growth over the judged time that is still considered noise. */
  readonly noise: number;
  /**
   * The period of regular ups and downs, such as those of retention and compaction. Fewer than
   * three periods say nothing.
   */
  readonly waveMs?: number;
}

const MIB = "MiB";
/** Ended tasks are swept, and etcd's history is compacted, every minute. */
const WAVE_MS = 90_000;

/** All judged metrics by their name in the samples. Other values are only informative. */
export const METRICS: Readonly<Record<string, Metric>> = {
  heap: { title: "heap after a collection", unit: MIB, noise: 2 },
  external: { title: "memory outside of the heap", unit: MIB, noise: 4 },
  rss: { title: "resident memory", unit: MIB, noise: 24 },
  handles: { title: "open handles and timers", unit: "", noise: 6 },
  files: { title: "open files", unit: "", noise: 5 },
  threads: { title: "threads", unit: "", noise: 2 },
  loopDelay: { title: "delay of the event loop", unit: "ms", noise: 30 },
  underWay: { title: "calls under way", unit: "", noise: 10 },
  keys: { title: "keys", unit: "", noise: 150, waveMs: WAVE_MS },
  used: { title: "space in use", unit: MIB, noise: 8, waveMs: WAVE_MS },
  size: { title: "size of the file", unit: MIB, noise: 16, waveMs: WAVE_MS },
  tables: { title: "tables and indexes", unit: MIB, noise: 4, waveMs: WAVE_MS },
  history: { title: "rows of history", unit: "", noise: 1_000, waveMs: WAVE_MS },
  connections: { title: "connections", unit: "", noise: 6 },
  streams: { title: "open streams", unit: "", noise: 4 },
  watchers: { title: "watches", unit: "", noise: 8 },
  leases: { title: "leases", unit: "", noise: 4 },
};
