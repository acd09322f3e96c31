/** The actions above a list that the first render does not need. */
import type { TaskQuery, TaskRow } from "../../src/client/index.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { acceptCodeItems } from "../pages/accept-code.tsx";
import { actOn, type Deed } from "./bulk.tsx";
import { actOnMatching } from "./bulk-matching.ts";
import { Menu, type MenuItem } from "./menu.tsx";

/** Whether an action can be done to all tasks in the state that a filter selects. */
function appliesTo({ action }: Deed, { state }: TaskQuery): boolean {
  if (!state) return true;
  if (action === "retry") return state === "failed" || state === "expired";
  return action !== "cancel" || !isFinal(state);
}

/** The actions on all tasks that match, and a menu with the dangerous ones. */
export function BulkMore({
  rows,
  picked,
  filter,
  deeds,
  canMeanAll,
}: {
  readonly rows: readonly TaskRow[];
  readonly picked: readonly TaskRow[];
  readonly filter: TaskQuery;
  readonly deeds: readonly Deed[];
  /** Whether the server can act on all that match the filter. */
  readonly canMeanAll: boolean;
}) {
  const onAll = deeds
    .filter((deed) => canMeanAll && appliesTo(deed, filter))
    .map((deed) => ({
      label: `${deed.label} all that match`,
      run: () => actOnMatching(filter, deed),
      isDangerous: deed.action === "cancel" || deed.action === "remove",
    }));
  const remove = deeds.find(({ action }) => action === "remove");
  const items: MenuItem[] = [
    ...onAll.filter(({ isDangerous }) => isDangerous),
    ...acceptCodeItems(rows, picked, filter),
  ];
  if (remove && picked.length > 0) {
    items.unshift({ label: remove.label, run: () => actOn(picked, remove), isDangerous: true });
  }
  return (
    <>
      {(deeds.length > 0 || items.length > 0) && <Menu label="More for tasks" items={items} />}
      {onAll
        .filter(({ isDangerous }) => !isDangerous)
        .map(({ label, run }) => (
          <button type="button" key={label} class="quiet" onClick={run}>
            {label}
          </button>
        ))}
    </>
  );
}
