/** Moves the SDK's downloads into the step of a model call. In a replay, a URL may be gone. */

import { ai, type ModelParams, type ModelPart } from "./sdk.ts";

/** The fields under which a prompt can have files. */
const NESTING = ["content", "output", "value"];

const ATTACHMENT_BYTES_MAX = 32 * 2 ** 20;

/** For a URL that `allowUrl` of a chat has allowed. It has not seen where a redirect leads. */
function attachmentDownload(): ai.Experimental_DownloadFunction {
  return ai.createDownload({
    maxBytes: ATTACHMENT_BYTES_MAX,
    async fetch(url, init) {
      const response = await fetch(url, { ...init, redirect: "manual" });
      if (response.status < 300 || response.status >= 400) return response;
      await response.body?.cancel();
      const message = "An attachment's URL redirects. Allow only URLs that serve their file.";
      throw new ai.DownloadError({ url: String(url), statusCode: response.status, message });
    },
  });
}

/** The downloads of one turn. */
export class Downloads {
  readonly #own: ai.Experimental_DownloadFunction | undefined;
  /** By URL: whether the model can fetch it. */
  readonly #wanted = new Map<string, boolean>();

  constructor(own?: ai.Experimental_DownloadFunction) {
    this.#own = own;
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
    const { data, mediaType, providerOptions } = Object(part);
    const isFromPage = providerOptions?.etask?.fromPage === true;
    const download = this.#own ?? (isFromPage ? attachmentDownload() : ai.createDownload());
    const [file] = await download([{ url: data.url, isUrlSupportedByModel, abortSignal }]);
    if (!file) return part;
    const isFull = /\/[^*]/.test(mediaType);
    const type = isFull ? mediaType : (file.mediaType ?? mediaType);
    return { ...part, mediaType: type, data: { type: "data", data: file.data } };
  }
}
