import { useEffect, useRef } from "preact/hooks";

const NEAR_PX = 40;

/** Props for a box that scrolls down when `content` changes, if the user was at its end. */
export function useScrollAlong(content: unknown) {
  const ref = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  useEffect(() => {
    const { current } = ref;
    if (current && isAtEnd.current) current.scrollTop = current.scrollHeight;
  }, [content]);
  const onScroll = ({ currentTarget }: { readonly currentTarget: HTMLDivElement }) => {
    const { scrollHeight, scrollTop, clientHeight } = currentTarget;
    isAtEnd.current = scrollHeight - scrollTop - clientHeight < NEAR_PX;
  };
  // Keyboard users scroll it too.
  return { ref, onScroll, tabIndex: 0 };
}
