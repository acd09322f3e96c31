/**
 * Builds and parses the names and ids of hooks. A hook is the separate task that runs the
 * `onFailed` function of a failed task (`broker/moves/hook.ts`). For the task type `mail.send`, its
 * name is `etask.onFailed.mail.send`.
 */

const HOOK_NAME_PREFIX = "etask.onFailed.";

/** The beginning of every hook's id. */
export const HOOK_ID_PREFIX = "onFailed/";

/** The name of the hook of a task type, given that type's name. */
export function hookNameOf(task: string): string {
  return `${HOOK_NAME_PREFIX}${task}`;
}

/** The reverse of {@link hookNameOf}; `undefined` if the name is not that of a hook. */
export function taskNameOfHook(name: string): string | undefined {
  return name.startsWith(HOOK_NAME_PREFIX) ? name.slice(HOOK_NAME_PREFIX.length) : undefined;
}

/**
 * Given the id of a hook or of one of its steps, returns the hook's id, which is the first two
 * segments; `undefined` for other tasks.
 */
export function hookAtOrAbove(id: string): string | undefined {
  return id.startsWith(HOOK_ID_PREFIX) ? id.split("/", 2).join("/") : undefined;
}
