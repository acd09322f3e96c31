/** Compiles `src/` to `dist/`, unless `dist/` is newer than all of its sources. */
export function buildIfStale(): Promise<void>;
export function sourceOf(path: string): string;
