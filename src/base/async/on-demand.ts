import { throwReplaced } from "../package-folder.ts";

/**
 * A module that is loaded when it is first needed, so that a process which only enqueues tasks
 * starts without it. Write `MODULE.loaded ?? (await MODULE.load())`, which awaits only if it must.
 *
 * Add each such module to `app/preload.ts`: loading takes real time, so code that runs on a virtual
 * clock loads them all beforehand. A worker or Beat must load at its start even the modules that it
 * needs only later, because a deploy may remove their files.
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
