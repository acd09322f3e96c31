/**
 * A task's label is the field of its input that its spec names. It may be personal, so it is never
 * copied into a record, an id or a group. It is read from the task as the reader may see it.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { printable, shortened } from "../../base/text/printable.ts";
import type { TaskView } from "./view.ts";

const LABEL_LENGTH_MAX = 100;

type Labelled = Pick<TaskView, "input" | "labelField">;

/** The whole text of the label, if that field has a text or a number. */
export function wholeLabelOf({ input, labelField }: Labelled): string | undefined {
  if (labelField === undefined || typeof input !== "object" || input === null) return undefined;
  const value: unknown = Reflect.get(input, labelField);
  return typeof value === "string" || typeof value === "number" ? String(value) : undefined;
}

/** The label as one short line that is safe for a terminal. Pass the redacted task. */
export function labelOf(task: Labelled): string | undefined {
  return printable(shortened(wholeLabelOf(task)?.trim() ?? "", LABEL_LENGTH_MAX)) || undefined;
}

/** The field `label` of an answer, if the redacted task has one. */
export function labelPart(task: Labelled | undefined): { readonly label?: string } {
  const label = task && labelOf(task);
  return label === undefined ? {} : { label };
}

/**
 * The labels of tasks that an index has listed, by id. `read` returns a redacted task. A type is
 * read no further once one of its tasks names no field, so list the newest tasks first.
 */
export async function readLabels(
  tasks: readonly Pick<TaskView, "id" | "name">[],
  read: (id: string) => Promise<Labelled | undefined>,
): Promise<Map<string, string>> {
  const labels = new Map<string, string>();
  await mapConcurrent([...Map.groupBy(tasks, ({ name }) => name).values()], async (ofType) => {
    for (const { id } of ofType) {
      // A task that is damaged or cannot be redacted is still listed.
      const task = await read(id).catch(() => undefined);
      if (task && task.labelField === undefined) return;
      const label = task && labelOf(task);
      if (label !== undefined) labels.set(id, label);
    }
  });
  return labels;
}
