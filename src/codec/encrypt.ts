/**
 * The built-in codec that encrypts the data of tasks with AES-256-GCM before it is stored.
 *
 * An encoded value consists of a format byte, the id of the key, a random nonce, the ciphertext and
 * the authentication tag. The id lets `decode` pick among several keys during a rotation. The
 * task's name and tags are authenticated too, so a value fails to decrypt under another name or
 * other tags.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createSecretKey,
  type KeyObject,
} from "node:crypto";
import { types } from "node:util";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireBoolean, requireKnownKeys } from "../base/values/options.ts";
import { secureBytes } from "../base/values/random.ts";
import type { Codec, CodecContext } from "../task/codec/codec.ts";

const ALGORITHM = "aes-256-gcm";
const FORMAT = 1;
const KEY_BYTES = 32;
const KEY_ID_BYTES = 6;
const NONCE_BYTES = 12;
const AUTH_TAG_BYTES = 16;
const NONCE_OFFSET = 1 + KEY_ID_BYTES;
const CIPHERTEXT_OFFSET = NONCE_OFFSET + NONCE_BYTES;
const KEYS_MAX = 100;
const GENERATE = "To generate a key, run: openssl rand -base64 32";
const TAMPERED = "it fails authentication, so it was damaged or tampered with in the store.";

/** Options of {@link encrypt}. */
export interface EncryptOptions {
  /**
   * Keys of 32 bytes each, in base64. The first one encrypts, and all of them decrypt. An unset
   * environment variable compiles here, and is refused with its position.
   */
  readonly keys: readonly (string | Uint8Array | undefined)[];
  /** Decrypt, but write plain data: the first step of a rollout. Default false. */
  readonly decodeOnly?: boolean | undefined;
}

/**
 * Creates a codec that encrypts with AES-256-GCM. Each value names the key that encrypted it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the key that is wrong, never its text.
 */
export function encrypt(
  options: EncryptOptions & { readonly decodeOnly?: false | undefined },
): Required<Codec>;
export function encrypt(options: EncryptOptions): Codec;
export function encrypt(options: EncryptOptions): Codec {
  const keys = requireKeys(Object(options).keys);
  requireKnownKeys("encrypt", options, ["keys", "decodeOnly"]);
  const byId = new Map(keys.map((key) => [idOf(key).readUIntBE(0, KEY_ID_BYTES), key]));
  const decode: Codec["decode"] = (encoded, task) => decrypt(byId, encoded, task);
  if (requireBoolean("decodeOnly", options.decodeOnly ?? false)) return { decode };

  const current = keys[0] as KeyObject;
  const header = Buffer.concat([Buffer.of(FORMAT), idOf(current)]);
  const encode: Codec["encode"] = (plain, task) => {
    const nonce = secureBytes(NONCE_BYTES);
    const cipher = createCipheriv(ALGORITHM, current, nonce).setAAD(associatedData(task));
    return Buffer.concat([
      header,
      nonce,
      cipher.update(plain),
      cipher.final(),
      cipher.getAuthTag(),
    ]);
  };
  return { encode, decode };
}

function decrypt(keys: ReadonlyMap<number, KeyObject>, encoded: Uint8Array, task: CodecContext) {
  const tagAt = encoded.length - AUTH_TAG_BYTES;
  if (encoded[0] !== FORMAT || tagAt < CIPHERTEXT_OFFSET) {
    throw new Error("it was written by another codec, or damaged or tampered with in the store.");
  }
  const bytes = Buffer.isBuffer(encoded) ? encoded : Buffer.from(encoded);
  const id = bytes.readUIntBE(1, KEY_ID_BYTES);
  const key = keys.get(id);
  if (!key) {
    const hex = id.toString(16).padStart(2 * KEY_ID_BYTES, "0");
    throw new Error(`it lacks the key with the id ${hex}. Add that key to keys.`);
  }
  const decipher = createDecipheriv(
    ALGORITHM,
    key,
    encoded.subarray(NONCE_OFFSET, CIPHERTEXT_OFFSET),
  );
  decipher.setAAD(associatedData(task)).setAuthTag(encoded.subarray(tagAt));
  const plain = decipher.update(encoded.subarray(CIPHERTEXT_OFFSET, tagAt));
  try {
    decipher.final();
  } catch (cause) {
    throw new Error(TAMPERED, { cause });
  }
  return plain;
}

function associatedData({ name, tags }: CodecContext): Buffer {
  return Buffer.from(JSON.stringify([name, tags]));
}

/** A key's id. It is derived from the key, so that all deployments agree on it without setup. */
function idOf(key: KeyObject): Buffer {
  return createHmac("sha256", key).update("etask key id").digest().subarray(0, KEY_ID_BYTES);
}

function requireKeys(given: unknown): KeyObject[] {
  if (Array.isArray(given) && given.length >= 1 && given.length <= KEYS_MAX) {
    return Array.from(given, requireKey);
  }
  const got = Array.isArray(given) ? `${given.length} keys` : `a value of type ${typeof given}`;
  throw new InvalidOptionsError(
    `keys must be a list of 1 to ${KEYS_MAX} keys, as in encrypt({ keys: [key] }); got ${got}. ` +
      GENERATE,
  );
}

function requireKey(given: unknown, index: number): KeyObject {
  const isBase64 = typeof given === "string" && /^[\w+/-]*={0,2}$/.test(given.trim());
  const bytes = isBase64 ? Buffer.from(given, "base64") : given;
  if (types.isUint8Array(bytes) && bytes.length === KEY_BYTES) return createSecretKey(bytes);
  throw new InvalidOptionsError(
    `keys[${index}] must be ${KEY_BYTES} bytes in base64; got ${described(bytes)}. ${GENERATE}`,
  );
}

function described(key: unknown): string {
  if (types.isUint8Array(key)) return `${key.length} bytes`;
  if (key === undefined) return "undefined, so check that its environment variable is set";
  return typeof key === "string" ? "text that is not base64" : `a value of type ${typeof key}`;
}
