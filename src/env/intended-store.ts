/**
 * Refuses a store that the user has probably not meant:
 *
 * - With `NODE_ENV=production`, the default folder, because a deployment may delete it. One that
 *   exists may be a developer's copy in an image.
 * - A *disputed* store, on which env files disagree: `.env.production` and the recorded files, or
 *   two files of `--env-file`.
 *
 * The *fallback* is the default folder of a process for which nobody has named a store.
 */
import { shellWord } from "../base/text/shell-word.ts";
import { StoreUrlError } from "../store/store-url.ts";
import { STORE_NOTES } from "./default-store.ts";

/** The store that a process is about to open. */
export interface ChosenStore<Store = unknown> {
  /** A URL, a configuration or an open store. */
  readonly store: Store;
  readonly isFallback: boolean;
}

/** @throws StoreUrlError (`STORE_URL`) in both cases above. */
export function requireIntendedStore(chosen: ChosenStore, env: NodeJS.Dict<string>): void {
  refuseDisputedStore(chosen);
  const refusal = defaultFolderRefusal(chosen, env);
  if (refusal !== undefined) throw new StoreUrlError(refusal);
}

/** @throws StoreUrlError (`STORE_URL`) if the store is disputed. */
export function refuseDisputedStore({ store, isFallback }: ChosenStore): void {
  const url = isFallback ? undefined : store;
  const dispute = STORE_NOTES.disputed?.find((each) => each.url === url);
  if (dispute) throw new StoreUrlError(dispute.text);
}

/** The message that refuses the default folder; `undefined` if the store may open. */
export function defaultFolderRefusal(
  { store, isFallback }: ChosenStore,
  env: NodeJS.Dict<string>,
): string | undefined {
  if (env.NODE_ENV !== "production" || !isFallback || typeof store !== "string") return undefined;
  return (
    `NODE_ENV is production, but no store is configured. ${namingAdvice(env)} To keep tasks in ` +
    `the project's folder, which a deployment may delete, set ETASK_STORE=${shellWord(store)}`
  );
}

/** Says how to name a store, without showing the value of a variable. */
export function namingAdvice({ DATABASE_URL = "" }: NodeJS.Dict<string>): string {
  const isPostgres = /^postgres(ql)?:/.test(DATABASE_URL);
  const url = isPostgres ? '"$DATABASE_URL"' : "postgres://HOST:PORT/DATABASE";
  return `Pass the option store, or set ETASK_STORE=${url}.`;
}

/** Whether this is `next build`, which imports the app's modules with `NODE_ENV=production`. */
export function isNextBuild(env: NodeJS.Dict<string>): boolean {
  return env.NEXT_PHASE === "phase-production-build";
}
