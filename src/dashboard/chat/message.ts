/** Checks the one thing that a browser may add to a chat: a message of its user. */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";

/** A text, or a file as a `data:` URL. */
export type UserPart =
  | { type: "text"; text: string }
  | { type: "file"; mediaType: string; url: string; filename?: string };

/** A `UIMessage` of the AI SDK that a user has written. */
export interface UserMessage {
  id: string;
  role: "user";
  parts: UserPart[];
  /** As the browser has sent it, unchecked. */
  metadata?: unknown;
}

const PARTS_MAX = 100;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it can be the id of a chat or message. */
export function requireChatId(name: string, id: unknown): string {
  if (typeof id === "string" && /^[^\p{Cc}\p{Cs}]{1,200}$/u.test(id)) return id;
  throw wrong(name, "a text of 1 to 200 characters", id);
}

/** A copy with only the known fields. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function requireUserMessage(given: unknown): UserMessage {
  const { id, role, parts, metadata } = Object(given) as Record<string, unknown>;
  if (role !== "user") throw wrong("message.role", '"user"', role);
  if (!Array.isArray(parts) || parts.length === 0 || parts.length > PARTS_MAX) {
    throw wrong("message.parts", `a list of 1 to ${PARTS_MAX} parts`, parts);
  }
  const checked = parts.map((part, index) => requirePart(`message.parts[${index}]`, part));
  // A provider may refuse an empty message, and so every later turn of its chat.
  if (checked.every((part) => part.type === "text" && part.text.trim() === "")) {
    throw new InvalidOptionsError("The message is empty. Write a text, or attach a file.");
  }
  return {
    id: requireChatId("message.id", id),
    role,
    parts: checked,
    ...(metadata !== undefined && { metadata }),
  };
}

function requirePart(name: string, part: unknown): UserPart {
  const { type, text, mediaType, url, filename } = Object(part) as Record<string, unknown>;
  if (type === "text") {
    if (typeof text === "string") return { type, text };
    throw wrong(`${name}.text`, "a text", text);
  }
  if (type !== "file") throw wrong(`${name}.type`, '"text" or "file"', type);
  // The SDK would make the worker download any other URL.
  if (typeof url !== "string" || !/^data:[^,]*;base64,[\w+/=-]*$/.test(url)) {
    throw wrong(`${name}.url`, "a data: URL in base64", url);
  }
  if (typeof mediaType !== "string") throw wrong(`${name}.mediaType`, "a text", mediaType);
  if (filename === undefined) return { type, mediaType, url };
  if (typeof filename === "string") return { type, mediaType, url, filename };
  throw wrong(`${name}.filename`, "a text", filename);
}

function wrong(name: string, expected: string, given: unknown): InvalidOptionsError {
  return new InvalidOptionsError(`${name} must be ${expected}; got ${shown(given)}.`);
}
