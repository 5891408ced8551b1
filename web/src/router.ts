// The address of the page: the path selects a screen, the query contains its filters.
import { computed, signal } from "@preact/signals";
import { enterEntry, leaveEntry } from "./scroll";

const base = "/ui/";

export const url = signal(new URL(location.href));

/** The path below /ui/, as a list of its parts. */
export const path = computed(() => url.value.pathname.slice(base.length).split("/").filter(Boolean).map(decodeURIComponent));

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
  history[options.replace || next.href === location.href ? "replaceState" : "pushState"](null, "", next);
  enterEntry();
  if (next.pathname !== url.value.pathname) scrollTo(0, 0);
  url.value = next;
}

/** Returns the address of a screen for a link. */
export const href = (to: string) => base + to.replace(/^\//, "");

/** Returns the address of the screen of an instance or a job. */
export const instanceHref = ({ id, kind }: { id: string; kind: string }) => href(`${kind === "job" ? "jobs" : "instances"}/${id}`);

/** Returns a filter from the query, or an empty text. */
export const query = (name: string) => url.value.searchParams.get(name) ?? "";

/** Sets filters in the query. An empty text removes a filter. */
export function setQuery(values: Record<string, string>) {
  const next = new URL(url.value);
  for (const [name, value] of Object.entries(values)) {
    if (value) next.searchParams.set(name, value);
    else next.searchParams.delete(name);
  }
  history.replaceState(history.state, "", next);
  url.value = next;
}

// Links inside the page change the screen without loading the page again.
addEventListener("click", (event) => {
  const link = (event.target as Element).closest?.("a");
  if (!link || event.defaultPrevented || event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  if (link.target || link.hasAttribute("download") || link.origin !== location.origin || !link.pathname.startsWith(base)) return;
  event.preventDefault();
  navigate(link.pathname.slice(base.length) + link.search + link.hash);
});
