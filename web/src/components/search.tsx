// The search of a screen. The text is in the address: ?q=…
import { query, setQuery } from "../router";

/** The search field. The frame moves the focus into the field when "/" is pressed. */
export function Search({ label }: { label: string }) {
  return (
    <input
      type="search"
      aria-label={label}
      aria-keyshortcuts="/"
      placeholder={label}
      value={query("q")}
      onInput={(event) => setQuery({ q: event.currentTarget.value })}
    />
  );
}

/** Returns a function that says whether a text contains all words of the search. */
export function searchFilter(): (text: string) => boolean {
  const words = query("q").toLowerCase().split(/\s+/).filter(Boolean);
  return (text) => words.every((word) => text.toLowerCase().includes(word));
}
