/** Moves the SDK's downloads into the step of a model call. In a replay, a URL may be gone. */

import { ai, type ModelParams, type ModelPart } from "./sdk.ts";

/** The fields under which a prompt can have files. */
const NESTING = ["content", "output", "value"];

/** The downloads of one turn. */
export class Downloads {
  readonly #download: ai.Experimental_DownloadFunction;
  /** By URL: whether the model can fetch it. */
  readonly #wanted = new Map<string, boolean>();

  constructor(download: ai.Experimental_DownloadFunction = ai.createDownload()) {
    this.#download = download;
  }

  /** The SDK's `experimental_download`, which only notes what it asks for. */
  readonly note: ai.Experimental_DownloadFunction = async (requests) =>
    requests.map(({ url, isUrlSupportedByModel }) => {
      this.#wanted.set(url.href, isUrlSupportedByModel);
      return null;
    });

  /** The prompt with the files that the SDK has asked for. */
  async prompt({ prompt }: ModelParams, signal: AbortSignal): Promise<ModelParams["prompt"]> {
    return this.#wanted.size === 0 ? prompt : ((await this.#within(prompt, signal)) as never);
  }

  /** A part of a response, with its file if that has come as a URL. */
  async part(part: ModelPart, signal: AbortSignal): Promise<ModelPart> {
    const isUrl = "data" in part && part.data.type === "url";
    return isUrl ? ((await this.#file(part, false, signal)) as ModelPart) : part;
  }

  async #within(value: unknown, signal: AbortSignal): Promise<unknown> {
    if (Array.isArray(value)) return Promise.all(value.map((each) => this.#within(each, signal)));
    const node = Object(value);
    const isSupported = node.type === "file" ? this.#wanted.get(node.data?.url?.href) : undefined;
    if (isSupported !== undefined) return this.#file(node, isSupported, signal);
    const field = node.type === "json" ? undefined : NESTING.find((name) => name in node);
    return field ? { ...node, [field]: await this.#within(node[field], signal) } : value;
  }

  async #file(part: object, isUrlSupportedByModel: boolean, abortSignal: AbortSignal) {
    const { data, mediaType } = Object(part);
    const [file] = await this.#download([{ url: data.url, isUrlSupportedByModel, abortSignal }]);
    if (!file) return part;
    const isFull = /\/[^*]/.test(mediaType);
    const type = isFull ? mediaType : (file.mediaType ?? mediaType);
    return { ...part, mediaType: type, data: { type: "data", data: file.data } };
  }
}
