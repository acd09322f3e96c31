import { useLayoutEffect, useRef, useState } from "preact/hooks";

/** One entry of a {@link Menu}. */
export interface MenuItem {
  readonly label: string;
  readonly run: () => void;
  /** It may lose data or repeat work. Such entries are red, and come last. */
  readonly isDangerous?: boolean | undefined;
}

/** The button "More", which opens a list of actions. Escape, or a click elsewhere, closes it. */
export function Menu({
  id,
  label,
  items,
}: {
  readonly id?: string;
  /** Tells it from another menu on the page, for screen readers. */
  readonly label?: string;
  readonly items: readonly MenuItem[];
}) {
  const [isOpen, setOpen] = useState(false);
  const frame = useRef<HTMLDivElement>(null);
  const button = useRef<HTMLButtonElement>(null);
  // The focus returns first, so that a dialog gives it back to a button that still exists.
  const close = () => {
    button.current?.focus();
    setOpen(false);
  };
  useLayoutEffect(() => {
    if (!isOpen) return undefined;
    const left = ({ target }: Event) => {
      if (!frame.current?.contains(target as Node)) setOpen(false);
    };
    const pressed = (event: KeyboardEvent) => {
      if (event.key !== "Escape") return;
      // It would also close a task beside a list.
      event.stopPropagation();
      close();
    };
    const listening = new AbortController();
    const { signal } = listening;
    document.addEventListener("pointerdown", left, { signal });
    document.addEventListener("focusin", left, { signal });
    document.addEventListener("keydown", pressed, { signal });
    return () => listening.abort();
  }, [isOpen]);
  const choose = ({ run }: MenuItem) => {
    close();
    run();
  };
  const ordinary = items.filter(({ isDangerous }) => !isDangerous);
  const dangerous = items.filter(({ isDangerous }) => isDangerous);
  return (
    <div class="menu" ref={frame}>
      <button
        id={id}
        ref={button}
        type="button"
        aria-label={label}
        aria-expanded={isOpen}
        disabled={items.length === 0}
        onClick={() => setOpen(!isOpen)}
      >
        More <span aria-hidden="true">▾</span>
      </button>
      {isOpen && items.length > 0 && (
        <ul>
          {[...ordinary, ...dangerous].map((item) => (
            <li key={item.label} class={item.isDangerous ? "bad" : ""}>
              <button type="button" onClick={() => choose(item)}>
                {item.label}
              </button>
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}
