/**
 * Loads undici's HTTP parser early. undici requires it only for the first connection, and by then a
 * deploy may have deleted the files from under the running worker.
 */
// Bundlers rewrite `createRequire` if it is imported by name.
import nodeModule from "node:module";
import { packageRequire } from "../../base/package-folder.ts";

const PARSERS = ["../llhttp/llhttp_simd-wasm.js", "../llhttp/llhttp-wasm.js"];

/**
 * Puts the parser files into Node's module cache. They are required relative to the undici file
 * that needs them, because Node also caches how a path resolves from each folder.
 */
export function preloadParser(): void {
  try {
    const client = packageRequire().resolve("undici/lib/dispatcher/client-h1.js");
    for (const parser of PARSERS) nodeModule.createRequire(client)(parser);
  } catch {
    // A bundle contains them, and another version of undici finds its own.
  }
}
