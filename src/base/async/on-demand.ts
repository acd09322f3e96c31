import { throwReplaced } from "../package-folder.ts";

/**
 * A module that is loaded when it is first needed, so that a producer starts without it.
 *
 * Write `MODULE.loaded ?? (await MODULE.load())`. Loading takes real time, so a virtual clock has
 * all such modules loaded beforehand; add yours to `app/preload.ts`. What a worker or
 * Beat needs only later must still be loaded at its start: a deploy may remove the file.
 */
export class OnDemand<Module> {
  loaded: Module | undefined;
  readonly #loader: () => Promise<Module>;

  constructor(loader: () => Promise<Module>) {
    this.#loader = loader;
  }

  /** @throws PackageReplacedError (`PACKAGE_REPLACED`) when a deploy has removed its file. */
  async load(): Promise<Module> {
    this.loaded ??= await this.#loader().catch(throwReplaced);
    return this.loaded;
  }
}

/** Loads those that are not loaded yet; `undefined` if there is nothing to wait for. */
export function loadAll(modules: readonly OnDemand<unknown>[]): Promise<unknown> | undefined {
  const missing = modules.filter(({ loaded }) => loaded === undefined);
  return missing.length === 0 ? undefined : Promise.all(missing.map((module) => module.load()));
}
