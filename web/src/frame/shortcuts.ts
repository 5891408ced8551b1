// The keyboard shortcuts that work on every screen.
import { useLayoutEffect } from "preact/hooks";
import { useKey } from "../keyboard";
import { navigate } from "../router";
import { screens } from "../screens";

export function useShortcuts(openSearch: () => void) {
  // Calling a hook in a loop is safe here, because the list of screens never changes.
  for (const { key, path } of screens) {
    if (key) useKey(key, () => navigate(path));
  }

  useKey("?", openSearch);

  // "/" focuses the screen's own search field if one is visible, and otherwise opens the global search.
  useKey("/", () => {
    const fields = document.querySelectorAll<HTMLInputElement>('main input[type="search"]');
    const field = [...fields].find((input) => input.checkVisibility());
    if (!field) return openSearch();

    field.focus();
    field.select();
  });

  useLayoutEffect(() => {
    const listener = (event: KeyboardEvent) => {
      // Ignore events that were already handled. In a terminal, for example, Ctrl+K belongs to the shell.
      if (!isSearchShortcut(event) || event.defaultPrevented) return;

      event.preventDefault();
      if (!document.querySelector("dialog:modal")) openSearch();
    };

    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}

/** Reports whether a key press is Ctrl+K or Cmd+K. */
function isSearchShortcut(event: KeyboardEvent): boolean {
  if (event.key?.toLowerCase() !== "k" || event.shiftKey || event.altKey) return false;
  return event.ctrlKey || event.metaKey;
}
