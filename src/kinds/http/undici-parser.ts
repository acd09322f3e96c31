// Bundlers rewrite `createRequire` if it is imported by name.
import nodeModule from "node:module";
import { packageRequire } from "../../base/package-folder.ts";

const PARSERS = ["../llhttp/llhttp_simd-wasm.js", "../llhttp/llhttp-wasm.js"];

/**
 * Loads the files that undici requires only for its first connection, by which time a deploy may
 * have removed them. They are required from undici's own folder, since Node remembers that too.
 */
export function preloadParser(): void {
  try {
    const client = packageRequire().resolve("undici/lib/dispatcher/client-h1.js");
    for (const parser of PARSERS) nodeModule.createRequire(client)(parser);
  } catch {
    // A bundle contains them, and another version of undici finds its own.
  }
}
