// The search within a screen. The search text is kept in the URL, as ?q=…
import { query, setQuery } from "../router";

/** The search field. Pressing "/" focuses it. */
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

/** Returns a function that reports whether a string contains every word of the search, ignoring case. */
export function searchFilter(): (text: string) => boolean {
  const words = query("q").toLowerCase().split(/\s+/).filter(Boolean);
  return (text) => words.every((word) => text.toLowerCase().includes(word));
}
