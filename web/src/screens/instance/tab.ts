// Types and helpers shared by the tabs of the instance screen.
import { useRef } from "preact/hooks";
import type { Instance } from "../../model";
import { query, url } from "../../router";

export interface TabProps {
  instance: Instance;
  /** Whether this is the visible tab. */
  isShown: boolean;
}

/** Returns a link to this screen with the given query parameters. It keeps the workspace parameter. */
export function tabAddress(values: Record<string, string>): string {
  const workspace = query("workspace");
  return `?${new URLSearchParams({ ...(workspace && { workspace }), ...values })}`;
}

/** Returns a function that reads a query parameter. A hidden tab keeps the values from when it was last visible. */
export function useTabQuery(isShown: boolean): (name: string) => string {
  const last = useRef(url.value);
  if (isShown) last.current = url.value;
  return (name) => last.current.searchParams.get(name) ?? "";
}
