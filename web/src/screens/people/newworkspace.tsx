// The dialog for creating a workspace, which gives a team its own members, instances and budgets.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Action, Dialog, Field } from "../../components/controls";
import { Command } from "../../components/copy";
import { loadMe } from "../../me";
import { setQuery } from "../../router";

export function NewWorkspace({ onClose }: { onClose: () => void }) {
  const name = useSignal("");
  const trimmedName = name.value.trim();

  const create = async () => {
    const { slug = "" } = await bodyOf(api.POST("/berth/v1/workspaces", { body: { name: trimmedName } }));

    // Reload the user's list of workspaces so that it includes the new one, and then switch to it.
    await loadMe();
    setQuery({ workspace: slug, tab: "" });
    onClose();
  };

  return (
    <Dialog title="New workspace" onClose={onClose}>
      <div class="content">
        <p>
          A workspace is a team's space, with its own members, limits, and budget. Members can see each other's
          instances and jobs, but not those in other workspaces.
        </p>
        <Field label="Name">
          <input value={name} onInput={(event) => (name.value = event.currentTarget.value)} />
        </Field>
        <footer>
          <Command text={`berth workspace create ${quote(trimmedName || "NAME")}`} />
          <Action kind="primary" disabled={!trimmedName} run={create}>
            Create workspace
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
