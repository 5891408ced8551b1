// Single-key shortcuts.
import { useLayoutEffect, useRef } from "preact/hooks";

/** Calls onPress when a key is pressed, unless the user is typing or a dialog is open. */
export function useKey(key: string, onPress: () => void) {
  // The ref lets the listener call the newest callback without being added again on every render.
  const latest = useRef(onPress);
  latest.current = onPress;

  useLayoutEffect(() => {
    const listener = (event: KeyboardEvent) => {
      const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
      if (event.key !== key || hasModifier || event.defaultPrevented) return;
      if (isTyping(event) || document.querySelector("dialog:modal")) return;

      event.preventDefault();
      latest.current();
    };

    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, [key]);
}

const textInputs = 'input:not([type="checkbox"], [type="radio"]), select, textarea, [contenteditable]';

const isTyping = ({ target }: Event) => !!(target as Element).closest?.(textInputs);
