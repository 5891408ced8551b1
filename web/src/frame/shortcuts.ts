// The keys that work on all screens.
import { useLayoutEffect } from "preact/hooks";
import { useKey } from "../keyboard";
import { navigate } from "../router";
import { screens } from "../screens";

export function useShortcuts(find: () => void) {
  for (const { key, path } of screens) if (key) useKey(key, () => navigate(path)); // the list never changes
  useKey("?", find);
  useKey("/", () => {
    const search = [...document.querySelectorAll<HTMLInputElement>('main input[type="search"]')].find((input) => input.checkVisibility());
    if (!search) return find();
    search.focus();
    search.select();
  });
  useLayoutEffect(() => {
    const listener = (event: KeyboardEvent) => {
      // In a terminal, Ctrl K belongs to the shell.
      if (event.key?.toLowerCase() !== "k" || !(event.ctrlKey || event.metaKey) || event.shiftKey || event.altKey || event.defaultPrevented)
        return;
      event.preventDefault();
      if (!document.querySelector("dialog:modal")) find();
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}
