/**
 * Applies a user's codec, such as encryption, to the fields of records that hold user data. An
 * encoded value is stored as an *envelope*: an object with the bytes in base64, and the task's name
 * and tags. The codec's results are checked, and its failures become errors of etask. An
 * asynchronous call has a time limit; a synchronous one creates no promises.
 */
import { types } from "node:util";
import { within } from "../../base/async/within.ts";
import { messageOf } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { shortened } from "../../base/text/printable.ts";
import type { Clock } from "../../base/time/clock.ts";
import { ENVELOPE_FIELD, isEnvelope } from "../../base/values/envelope.ts";
import { decodeJson, encodeJson } from "../../base/values/json.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import type { TaskFailure } from "../failure.ts";
import { type Codec, type CodecContext, DecodeFailedError } from "./codec.ts";
import { encodedIn, plainIn } from "./field-encodings.ts";
import { contextOf, type UserField } from "./user-fields.ts";

const CALL_MS_MAX = 10_000;
const REPORT_EVERY_MS = 10_000;
const CAUSE_LENGTH_MAX = 300;
/** Stands for an absent input. It is not JSON, and not empty, which some services refuse. */
const ABSENT = "undefined";
const NO_CODEC =
  "it has no codec. Pass the codec to createApp or serveAgent, and --app to commands.";

const ENCODE_FAILURES = new WeakSet<object>();

/** Whether an error that says `STORE_UNAVAILABLE` comes from the codec, and not from the store. */
export function isEncodeFailure(error: object): boolean {
  return ENCODE_FAILURES.has(error);
}

/** Work in progress; `undefined` if it is already done, as with a synchronous codec. */
export type Pending = Promise<unknown> | undefined;

/** The codec of one app or agent. Without one, it fails to decode whatever is encoded. */
export class Coder {
  /** Calls of an asynchronous codec that are awaited, and that it has answered. For test clocks. */
  readonly calls = { open: 0, answered: 0 };
  readonly #codec: Codec | undefined;
  readonly #clock: Clock;
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(codec: Codec | undefined, clock: Clock) {
    this.#codec = codec;
    this.#clock = clock;
  }

  get decodes(): boolean {
    return this.#codec !== undefined;
  }

  get encodes(): boolean {
    return this.#codec?.encode !== undefined;
  }

  /** Encodes fields in place. Never throws; rejects with `STORE_UNAVAILABLE`. */
  encodeFields(fields: readonly UserField[], task: CodecContext): Pending {
    return allOf(fields.map((field) => this.#encodeField(field, task)));
  }

  /** Decodes fields in place. Never throws; rejects with `DECODE_FAILED`. */
  decodeFields(fields: readonly UserField[]): Pending {
    return allOf(fields.map((field) => this.#decodeField(field)));
  }

  /** A stored value, decoded if it is an envelope. Rejects with `DECODE_FAILED`. */
  async decode(value: unknown): Promise<unknown> {
    const holder = { value };
    await this.#decodeField({ holder, name: "value", kind: "value" });
    return holder.value;
  }

  /** A stored failure; only its plain part if it cannot be decoded. */
  async decodeFailure({ encoded, ...plain }: TaskFailure): Promise<TaskFailure> {
    if (!isEnvelope(encoded)) return plain;
    return (await this.decode(encoded).catch(() => plain)) as TaskFailure;
  }

  #encodeField(field: UserField, task: CodecContext): Pending {
    const plain = plainIn(field);
    if (!plain) return undefined;
    const { name, tags } = task;
    const bytes = plain.from === undefined ? Buffer.from(ABSENT) : encodeJson(plain.from);
    const store = (encoded: Buffer) => {
      const text = encoded.toString("base64");
      plain.put(
        tags.length > 0 ? { [ENVELOPE_FIELD]: text, name, tags } : { [ENVELOPE_FIELD]: text, name },
      );
    };
    return this.#call(() => this.#codec?.encode?.(bytes, task), store)?.catch((cause: unknown) => {
      const text = `The codec could not encode the data of a task ${name}: ${textOf(cause)}`;
      const error = new StoreUnavailableError(text, "no", cause);
      ENCODE_FAILURES.add(error);
      throw this.#report(error);
    });
  }

  #decodeField(field: UserField): Pending {
    const encoded = encodedIn(field);
    if (!encoded) return undefined;
    const task = contextOf(encoded.from);
    const decode = () => {
      if (!this.#codec) throw new Error(NO_CODEC);
      return this.#codec.decode(Buffer.from(encoded.from[ENVELOPE_FIELD], "base64"), task);
    };
    return this.#call(decode, (plain) => encoded.put(valueIn(plain)))?.catch((cause: unknown) => {
      const text = `The process cannot decode the encrypted data of ${task.name}: ${textOf(cause)}`;
      throw this.#report(new DecodeFailedError(text, { cause }));
    });
  }

  /** Calls the codec, and passes its bytes to `use`: at once if it is synchronous. Never throws. */
  #call(call: () => unknown, use: (bytes: Buffer) => void): Pending {
    try {
      const answer = call();
      if (types.isUint8Array(answer)) return void use(bytesIn(answer));
      return this.#awaited(answer).then(use);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #awaited(answer: unknown): Promise<Buffer> {
    const answered = Promise.resolve(answer).finally(() => {
      this.calls.answered += 1;
    });
    this.calls.open += 1;
    try {
      const bytes = await within(answered.then(bytesIn), { ms: CALL_MS_MAX, clock: this.#clock });
      if (bytes) return bytes;
      throw new Error(`the codec did not answer within ${CALL_MS_MAX} ms.`);
    } finally {
      this.calls.open -= 1;
    }
  }

  #report(error: Error): Error {
    const now = this.#clock.monotonic();
    if (now - this.#reportedAt < REPORT_EVERY_MS) return error;
    this.#reportedAt = now;
    publish("etask:codec:failed", { error });
    return error;
  }
}

/** Combines several pieces of work, without a promise if all are done. */
export function allOf(work: readonly Pending[]): Pending {
  return work.some((each) => each) ? Promise.all(work) : undefined;
}

function bytesIn(answer: unknown): Buffer {
  if (Buffer.isBuffer(answer)) return answer;
  if (types.isUint8Array(answer)) return Buffer.from(answer);
  throw new Error(`the codec must return a Uint8Array; got a value of type ${typeof answer}.`);
}

function valueIn(plain: Buffer): unknown {
  if (plain.length === ABSENT.length && plain.toString() === ABSENT) return undefined;
  try {
    return decodeJson(plain);
  } catch {
    // The parser's own message would quote the text.
    throw new Error("decode did not return the bytes that encode was given.");
  }
}

function textOf(cause: unknown): string {
  return shortened(messageOf(cause), CAUSE_LENGTH_MAX);
}
