// The values of the form while a person fills it in. A reload of the page keeps the values.
import { type Signal, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import type { Template } from "../../model";
import { query, setQuery } from "../../router";
import { type Draft, emptyDraft } from "./draft";

const keyOf = (kind: Draft["kind"]) => `berth-create-${kind}`;

/** Returns the values that were entered before a reload, or an empty form. */
export function useDraft(kind: Draft["kind"]): Signal<Draft> {
  return useMemo(() => {
    const saved = JSON.parse(sessionStorage.getItem(keyOf(kind)) ?? "{}") as Partial<Draft>;
    const flags = {
      ...saved.flags,
      template: query("template") || saved.flags?.template || "",
      workspace: query("workspace") || saved.flags?.workspace || "",
      ...(kind === "job" && query("code") && { code: query("code"), "code-path": query("path"), "code-toggled": "" }),
    };
    return signal({ ...emptyDraft(kind), ...saved, flags });
  }, [kind]);
}

/** Saves the form for a reload. Values of secret variables aren't saved. */
export function useSaved(draft: Draft, template: Template | undefined) {
  useEffect(() => {
    const secret = template?.variables?.filter(({ type }) => type === "secret").map(({ name }) => name) ?? [];
    const variables = Object.fromEntries(Object.entries(draft.variables).filter(([name]) => !secret.includes(name)));
    sessionStorage.setItem(keyOf(draft.kind), JSON.stringify({ ...draft, variables }));
    // The URL wins after a reload, so it must not contradict what the user has entered since.
    if (query("code") || query("workspace")) setQuery({ code: "", path: "", workspace: query("workspace") && draft.flags.workspace });
  }, [draft]);
}

export const forget = (kind: Draft["kind"]) => sessionStorage.removeItem(keyOf(kind));
