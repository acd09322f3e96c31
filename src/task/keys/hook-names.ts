/** The names and ids of the tasks that run `onFailed` hooks; see `broker/moves/hook.ts`. */
const HOOK = "etask.onFailed.";

/** The beginning of every hook's id. */
export const HOOK_ID_PREFIX = "onFailed/";

/** The name of the tasks that run the hook of this type. */
export function hookNameOf(task: string): string {
  return `${HOOK}${task}`;
}

/** The type whose hook runs under this name; `undefined` for other names. */
export function hookedType(name: string): string | undefined {
  return name.startsWith(HOOK) ? name.slice(HOOK.length) : undefined;
}

/** The id of the hook that this task is, or that it is a step of; `undefined` for other tasks. */
export function hookAtOrAbove(id: string): string | undefined {
  return id.startsWith(HOOK_ID_PREFIX) ? id.split("/", 2).join("/") : undefined;
}
