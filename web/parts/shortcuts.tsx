import { useLayoutEffect, useRef } from "preact/hooks";

const KEYS: readonly (readonly [keys: string, what: string])[] = [
  ["/", "Search"],
  ["[ ]", "Back and forward in time"],
  ["j k", "Next and previous task"],
  ["Enter", "Open the task"],
  ["Esc", "Close the task"],
  ["x", "Select the task"],
  ["r", "Retry the task, or the selected ones"],
];

/** The dialog that lists the keyboard shortcuts, with those that lead to `pages`. */
export function Shortcuts({
  pages,
  close,
}: {
  readonly pages: typeof KEYS;
  readonly close: () => void;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} aria-labelledby="keys" onClose={close}>
      <h2 id="keys">Keyboard shortcuts</h2>
      <dl class="keys">
        {[...KEYS, ...pages].map(([keys, what]) => (
          <div key={keys}>
            <dt>
              {keys.split(" ").map((key) => (
                <kbd key={key}>{key}</kbd>
              ))}
            </dt>
            <dd>{what}</dd>
          </div>
        ))}
      </dl>
      <form method="dialog">
        <button type="submit">Close</button>
      </form>
    </dialog>
  );
}
