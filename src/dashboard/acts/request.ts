/**
 * Reads a request to `api/act`. No member is ever ignored: it may be the one that was meant to
 * prevent harm, such as `dryRun` or `revision`.
 */
import { isUtf8 } from "node:buffer";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireExactNumbers } from "../../base/exact-numbers.ts";
import { requireBoolean, requireOneOf, shown } from "../../base/options.ts";
import type { Act } from "../../client/contract.ts";

const BODY_BYTES_MAX = 2 * 1_048_576;

/** The members of each action. Those on tasks also have the members of one of {@link SELECTORS}. */
const MEMBERS: Readonly<Record<Act["action"], readonly string[]>> = {
  cancel: ["reason"],
  retry: ["change"],
  remove: [],
  run: [],
  edit: ["change"],
  retryGroup: ["group", "dryRun", "cursor"],
  enqueue: ["name", "input", "queue", "in"],
  pause: ["queue", "reason", "revision"],
  resume: ["queue", "revision"],
  purge: ["queue"],
  configure: ["queue", "settings", "revision"],
  setLimit: ["limit", "key", "number", "revision"],
  pauseLimit: ["limit", "key", "for", "reason", "revision"],
  resumeLimit: ["limit", "key", "revision"],
  drainAgent: ["agent", "reason"],
  resumeAgent: ["agent"],
  trigger: ["schedule"],
  pauseSchedule: ["schedule", "reason", "revision"],
  resumeSchedule: ["schedule", "revision"],
  removeSchedule: ["schedule"],
};
const ON_TASKS: readonly Act["action"][] = ["cancel", "retry", "remove", "run", "edit"];
const SELECTORS = { tasks: ["tasks"], filter: ["filter", "dryRun", "cursor"] } as const;

const ACTIONS = Object.keys(MEMBERS) as readonly Act["action"][];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless the action supports every member. */
export async function readAct(request: Request): Promise<Act> {
  // Other parameters may be meant for `authorize`.
  const { searchParams } = new URL(request.url);
  const stray = ["dryRun", "revision"].find((name) => searchParams.has(name));
  if (stray) throw new InvalidOptionsError(`${stray} belongs in the body, not in the URL.`);
  const given: Readonly<Record<string, unknown>> = Object(parse(await bodyOf(request)));
  const action = requireOneOf("action", given.action, ACTIONS);
  const selector = ON_TASKS.includes(action) ? selectorOf(action, given) : undefined;
  const supported = [...(selector ? SELECTORS[selector] : []), ...MEMBERS[action]];
  for (const [name, value] of Object.entries(given)) {
    if (name === "action" || value === null || supported.includes(name)) continue;
    throw new InvalidOptionsError(
      `${action}${selector ? ` with ${selector}` : ""} does not support ${shown(name)}, so ` +
        `nothing was done. It supports: ${supported.join(", ")}.`,
    );
  }
  if (supported.includes("dryRun") && "dryRun" in given) requireBoolean("dryRun", given.dryRun);
  return given as Act;
}

function selectorOf(action: string, given: object): keyof typeof SELECTORS {
  if ("tasks" in given) return "tasks";
  if ("filter" in given) return "filter";
  throw new InvalidOptionsError(`${action} needs tasks or filter; got neither.`);
}

/** Measured while reading, because the length need not be declared. */
async function bodyOf({ body, bodyUsed }: Request): Promise<Buffer> {
  if (bodyUsed) {
    throw new InvalidOptionsError(
      "The server has already read the request body: make it read request.clone() instead.",
    );
  }
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for await (const part of body ?? []) {
    bytes += part.length;
    if (bytes > BODY_BYTES_MAX) {
      throw new InvalidOptionsError(
        `The request body is too large: at most ${BODY_BYTES_MAX} bytes are allowed.`,
      );
    }
    parts.push(part);
  }
  return Buffer.concat(parts);
}

function parse(body: Buffer): unknown {
  if (!isUtf8(body)) throw new InvalidOptionsError("The request is not valid UTF-8.");
  const text = body.toString();
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new InvalidOptionsError("The request is not valid JSON.");
  }
  requireExactNumbers("The request", text);
  return value;
}
