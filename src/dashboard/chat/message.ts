/**
 * Validates a chat message that a browser has sent. A browser may add only user messages, made of
 * text and files. A file must be a `data:` URL, or a web URL that the application allows.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";

/** A text, or a file. The `providerMetadata` of an allowed URL limits its download: store it. */
export type UserPart =
  | { type: "text"; text: string }
  | {
      type: "file";
      mediaType: string;
      url: string;
      filename?: string;
      providerMetadata?: { etask: { fromPage: true } };
    };

/** A `UIMessage` of the AI SDK that a user has written. */
export interface UserMessage {
  id: string;
  role: "user";
  parts: UserPart[];
  /** As the browser has sent it, unchecked. */
  metadata?: unknown;
}

type UrlCheck = (url: URL) => Promise<unknown>;

const PARTS_MAX = 100;
const URL_LENGTH_MAX = 8_192;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it can be the id of a chat or message. */
export function requireChatId(name: string, id: unknown): string {
  if (typeof id === "string" && /^[^\p{Cc}\p{Cs}]{1,200}$/u.test(id)) return id;
  throw invalidField(name, "a text of 1 to 200 characters", id);
}

/** A copy with only the known fields. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export async function requireUserMessage(given: unknown, allows: UrlCheck): Promise<UserMessage> {
  const { id, role, parts, metadata } = Object(given) as Record<string, unknown>;
  if (role !== "user") throw invalidField("message.role", '"user"', role);
  if (!Array.isArray(parts) || parts.length === 0 || parts.length > PARTS_MAX) {
    throw invalidField("message.parts", `a list of 1 to ${PARTS_MAX} parts`, parts);
  }
  const checked: UserPart[] = [];
  for (const [index, part] of parts.entries()) {
    checked.push(await requirePart(`message.parts[${index}]`, part, allows));
  }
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

async function requirePart(name: string, part: unknown, allows: UrlCheck): Promise<UserPart> {
  const { type, text, mediaType, url, filename } = Object(part) as Record<string, unknown>;
  if (type === "text") {
    if (typeof text === "string") return { type, text };
    throw invalidField(`${name}.text`, "a text", text);
  }
  if (type !== "file") throw invalidField(`${name}.type`, '"text" or "file"', type);
  if (typeof mediaType !== "string") throw invalidField(`${name}.mediaType`, "a text", mediaType);
  if (filename !== undefined && typeof filename !== "string") {
    throw invalidField(`${name}.filename`, "a text", filename);
  }
  const file = { type, mediaType, ...(filename !== undefined && { filename }) } as const;
  if (typeof url === "string" && /^data:[^,]*;base64,[\w+/=-]*$/.test(url)) return { ...file, url };
  // The worker downloads any other URL, so exactly the one that was checked is passed on.
  const href = webAddressIn(url);
  if (href && (await allows(new URL(href))) === true) {
    return { ...file, url: href, providerMetadata: { etask: { fromPage: true } } };
  }
  throw invalidField(`${name}.url`, "a data: URL in base64, or a URL that this chat allows", url);
}

/** The normal form of an HTTP or HTTPS URL without credentials. */
function webAddressIn(url: unknown): string | undefined {
  if (typeof url !== "string" || url.length > URL_LENGTH_MAX || !URL.canParse(url))
    return undefined;
  const { protocol, username, password, href } = new URL(url);
  return /^https?:$/.test(protocol) && !username && !password ? href : undefined;
}

function invalidField(name: string, expected: string, given: unknown): InvalidOptionsError {
  return new InvalidOptionsError(`${name} must be ${expected}; got ${shown(given)}.`);
}
