// Client-side routing. The URL's path selects a screen, and its query holds the screen's filters.
import { computed, signal } from "@preact/signals";
import { enterEntry, leaveEntry } from "./scroll";

const base = "/ui/";

export const url = signal(new URL(location.href));

/** The segments of the path below /ui/. */
export const path = computed(() => {
  const segments = url.value.pathname.slice(base.length).split("/");
  return segments.filter(Boolean).map(decodeURIComponent);
});

// enterEntry and leaveEntry restore and save the scroll position of the current history entry.
enterEntry();

addEventListener("popstate", () => {
  leaveEntry();
  url.value = new URL(location.href);
  enterEntry();
});

/** Opens another screen, such as navigate("instances/0192…"). */
export function navigate(to: string, options: { replace?: boolean } = {}) {
  const next = new URL(href(to), location.href);

  leaveEntry();
  if (options.replace || next.href === location.href) {
    history.replaceState(null, "", next);
  } else {
    history.pushState(null, "", next);
  }
  enterEntry();

  if (next.pathname !== url.value.pathname) scrollTo(0, 0);
  url.value = next;
}

/** Returns the URL of a screen, for use in a link. */
export const href = (to: string) => base + to.replace(/^\//, "");

/** Returns the URL of the screen for an instance or job. */
export const instanceHref = ({ id, kind }: { id: string; kind: string }) =>
  href(`${kind === "job" ? "jobs" : "instances"}/${id}`);

/** Returns a query parameter, or an empty string if it isn't set. */
export const query = (name: string) => url.value.searchParams.get(name) ?? "";

/** Sets query parameters. An empty value removes the parameter. */
export function setQuery(values: Record<string, string>) {
  const next = new URL(url.value);
  for (const [name, value] of Object.entries(values)) {
    if (value) next.searchParams.set(name, value);
    else next.searchParams.delete(name);
  }

  history.replaceState(history.state, "", next);
  url.value = next;
}

// Links within the UI switch screens without reloading the page. The browser handles all other clicks.
addEventListener("click", (event) => {
  const link = (event.target as Element).closest?.("a");
  if (!link || event.defaultPrevented) return;

  const hasModifier = event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;
  const plainLeftClick = event.button === 0 && !hasModifier;
  if (!plainLeftClick) return;

  const internal = link.origin === location.origin && link.pathname.startsWith(base);
  if (!internal || link.target || link.hasAttribute("download")) return;

  event.preventDefault();
  navigate(link.pathname.slice(base.length) + link.search + link.hash);
});
