/**
 * Encrypts the data of tasks before it is stored.
 *
 * ```ts
 * import { encrypt } from "etask/codec";
 *
 * const app = await createApp({ tasks, codec: encrypt({ keys: [process.env.ETASK_KEY] }) });
 * ```
 *
 * @module
 */
export { type Codec, type CodecContext, DecodeFailedError } from "../task/codec/codec.ts";
export { type EncryptOptions, encrypt } from "./encrypt.ts";
