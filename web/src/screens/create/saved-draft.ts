// Keeps the create form's values (the draft) in session storage, so that they survive a page reload.
import { type Signal, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import type { Template } from "../../model";
import { query, setQuery } from "../../router";
import { type Draft, emptyDraft } from "./draft";

const keyOf = (kind: Draft["kind"]) => `berth-create-${kind}`;

/** Returns the values entered before a reload, or an empty form. Values in the URL take precedence. */
export function useDraft(kind: Draft["kind"]): Signal<Draft> {
  return useMemo(() => {
    const saved = JSON.parse(sessionStorage.getItem(keyOf(kind)) ?? "{}") as Partial<Draft>;
    const flags: Draft["flags"] = {
      ...saved.flags,
      template: query("template") || saved.flags?.template || "",
      workspace: query("workspace") || saved.flags?.workspace || "",
    };

    // The "Run as job" link in an instance's Files tab puts the instance ID (code) and a directory (path) in the URL.
    if (kind === "job" && query("code")) {
      flags.code = query("code");
      flags["code-path"] = query("path");
      flags["code-toggled"] = ""; // reset the file checkboxes to their defaults
    }

    return signal({ ...emptyDraft(kind), ...saved, flags });
  }, [kind]);
}

/** Saves the form for a reload. Values of secret variables aren't saved. */
export function useSaved(draft: Draft, template: Template | undefined) {
  useEffect(() => {
    const secretNames = template?.variables?.filter(({ type }) => type === "secret").map(({ name }) => name) ?? [];
    const nonSecret = Object.entries(draft.variables).filter(([name]) => !secretNames.includes(name));
    const saved = { ...draft, variables: Object.fromEntries(nonSecret) };
    sessionStorage.setItem(keyOf(draft.kind), JSON.stringify(saved));

    // After a reload, the URL's parameters would override what the user has entered since. To prevent that, remove
    // the code and path parameters, and keep the workspace parameter (if there is one) in sync with the form.
    if (query("code") || query("workspace")) {
      const workspace = query("workspace") ? draft.flags.workspace : "";
      setQuery({ code: "", path: "", workspace });
    }
  }, [draft]);
}

/** Discards the saved draft, so that the next form starts empty. */
export const forget = (kind: Draft["kind"]) => sessionStorage.removeItem(keyOf(kind));

/** Replaces the saved draft, so that the next form starts with these flags. */
export const preset = (kind: Draft["kind"], flags: Draft["flags"]) =>
  sessionStorage.setItem(keyOf(kind), JSON.stringify({ flags }));
