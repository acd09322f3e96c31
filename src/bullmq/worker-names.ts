/**
 * Carries a Worker's `name` in that of etask's worker, so that `getWorkers` has it in any process.
 * A name that etask would refuse is escaped, as in `x--mail_3A1` for `mail:1`.
 */
import { unescape as percentDecoded } from "node:querystring";
import type { WorkerView } from "../index.ts";

const LENGTH_MAX = 64;
const ESCAPED = "x--";

/** The name for etask's worker. A long one is cut. */
export function storedWorkerName(given: string | undefined): string | undefined {
  if (!given) return undefined;
  const name = String(given);
  const isKept = /^[A-Za-z0-9][\w.-]*$/.test(name) && !name.startsWith(ESCAPED);
  const escaped = () => name.replace(/[^A-Za-z0-9.-]/gu, escapedCharacter);
  return (isKept ? name : `${ESCAPED}${escaped()}`).slice(0, LENGTH_MAX);
}

function escapedCharacter(character: string): string {
  return Buffer.from(character).toString("hex").toUpperCase().replace(/../g, "_$&");
}

/** The name that the Worker's connection has on Redis. */
export function rawNameOf(prefix: string, queue: string, { id, name }: WorkerView): string {
  const unnamed = `${prefix}:${Buffer.from(queue).toString("base64")}`;
  // Only a name that was given is in the id. Otherwise `name` is that of the host.
  if (!id.startsWith(`${name}.`)) return unnamed;
  if (!name.startsWith(ESCAPED)) return `${unnamed}:w:${name}`;
  return `${unnamed}:w:${percentDecoded(name.slice(ESCAPED.length).replaceAll("_", "%"))}`;
}
