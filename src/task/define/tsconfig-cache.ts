/**
 * Lets get-tsconfig read UTF-16, which PowerShell writes and tsc accepts. The library reads every
 * file as UTF-8, but asks its cache first, also for the files that a tsconfig extends.
 */
import { readFileSync } from "node:fs";
import { encodingOf } from "../../base/text/byte-order-mark.ts";

/** Matches the cache key that get-tsconfig uses for reading a file, and captures the path. */
const READ_KEY = /^readFileSync:(.+):utf8$/s;

/** A cache for get-tsconfig. */
export interface TsconfigCache extends Map<string, string> {
  /** Whether a file was in UTF-16, which tsx would read as empty. */
  hasUtf16: boolean;
}

/** Creates a cache that answers each read of a file with its decoded text. */
export function createTsconfigCache(): TsconfigCache {
  const cache: TsconfigCache = Object.assign(new Map<string, string>(), { hasUtf16: false });
  const cached = cache.get.bind(cache);
  cache.get = (key) => {
    const path = READ_KEY.exec(key)?.[1];
    if (path === undefined) return cached(key);
    const bytes = readFileSync(path);
    const encoding = encodingOf(bytes);
    cache.hasUtf16 ||= encoding !== "utf-8";
    return new TextDecoder(encoding).decode(bytes);
  };
  return cache;
}
