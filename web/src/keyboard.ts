// Single keys as commands.
import { useLayoutEffect, useRef } from "preact/hooks";

/** Calls a function when a key is pressed, except while the user types or a dialog is open. */
export function useKey(key: string, act: () => void) {
  const latest = useRef(act);
  latest.current = act;
  useLayoutEffect(() => {
    const listener = (event: KeyboardEvent) => {
      if (event.key !== key || event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
      if (isTyping(event) || document.querySelector("dialog:modal")) return;
      event.preventDefault();
      latest.current();
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, [key]);
}

const isTyping = ({ target }: Event) =>
  !!(target as Element).closest?.('input:not([type="checkbox"], [type="radio"]), select, textarea, [contenteditable]');
