/** A task beside the list in which it was chosen, so that the list stays where it is. */
import { useOwnKeys } from "../keys.ts";
import { TaskPage } from "../pages/task.tsx";
import { backHere } from "../scroll-position.ts";
import { linkTo, route, setQuery, stepTo } from "../state.ts";

/** Narrower windows have no room for both. */
const WIDTH_MIN = 1_000;

/** The id of the task that is shown beside the page. */
export function openTask(): string | undefined {
  return route.value.query.get("open") ?? undefined;
}

/** Shows a task beside the page. "Back" closes it. */
export function showBeside(id: string): void {
  if (openTask() === undefined) stepTo({ open: id }, { isOpened: true });
  else setQuery({ open: id });
}

/** Makes a plain click on a link to a task show it beside the page. Others open its own page. */
export function besideOnClick(id: string): (event: MouseEvent) => void {
  return (event) => {
    const { ctrlKey, metaKey, shiftKey, altKey, detail } = event;
    if (ctrlKey || metaKey || shiftKey || altKey || innerWidth < WIDTH_MIN) return;
    event.preventDefault();
    showBeside(id);
    // Pressed by a key: whoever does not see the page is told of what has appeared.
    if (detail === 0) setTimeout(() => document.getElementById("beside")?.focus());
  };
}

/** The task beside the page, if one was chosen. */
export function Beside() {
  const id = openTask();
  if (id === undefined || route.value.page === "task") return null;
  return <Panel key={id} id={id} />;
}

function Panel({ id }: { readonly id: string }) {
  const close = () => (history.state?.isOpened ? backHere() : setQuery({ open: undefined }));
  useOwnKeys({ Escape: close });
  return (
    <aside class="beside" aria-labelledby="beside">
      <nav class="actions" aria-label="This task">
        <a href={linkTo("task", id)}>Open as a page</a>
        <button type="button" class="quiet" onClick={close}>
          Close
        </button>
      </nav>
      <TaskPage id={id} isBeside />
    </aside>
  );
}
