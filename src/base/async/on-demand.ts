import { replaced } from "../package-folder.ts";

/**
 * A module that is loaded when it is first needed, so that a producer starts without it.
 *
 * Write `MODULE.loaded ?? (await MODULE.load())`. Loading takes real time, so a virtual clock has
 * all such modules loaded beforehand; add yours to `app/preload.ts`.
 */
export class OnDemand<Module> {
  loaded: Module | undefined;
  readonly #loader: () => Promise<Module>;

  constructor(loader: () => Promise<Module>) {
    this.#loader = loader;
  }

  /** @throws PackageReplacedError (`PACKAGE_REPLACED`) when a deploy has removed its file. */
  async load(): Promise<Module> {
    this.loaded ??= await this.#loader().catch((error: unknown) => {
      throw replaced(error);
    });
    return this.loaded;
  }
}
