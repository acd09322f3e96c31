/**
 * Gives a call from SQL the tags of its definition. The process that carries the call out is
 * usually a worker, and has the definition that the caller lacked.
 */
import { unlessThrows } from "../../base/unless-throws.ts";
import { copyJson } from "../../base/values/json.ts";
import type { RequestedTask } from "../../task/define/enqueue-request.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { tagsFollowInput, tagsOfDefinition, withTags } from "../../task/tags.ts";

/**
 * Adds the tags to a call that has passed none, so that lists find its task from the start. If they
 * cannot be computed at once, that is left to the attempt, which may wait for a schema, and fail.
 */
export function withDefinedTags(request: EnqueueRequest, task: RequestedTask): EnqueueRequest {
  const { options } = request;
  if (options.settings.tags || !task.tags) return request;
  const tagged = unlessThrows(() => {
    const input = copyJson(request.input);
    if (!task.input || !tagsFollowInput(task.tags)) return tagsOfDefinition(task, input);
    const result = task.input["~standard"].validate(input);
    if (result instanceof Promise) return void result.catch(() => {});
    return result.issues ? undefined : tagsOfDefinition(task, result.value);
  });
  return { ...request, options: { ...options, settings: withTags(options.settings, tagged) } };
}
