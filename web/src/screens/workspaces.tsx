// The workspace selector on the screens for instances, costs and people.
import { Head } from "../components/sections";
import { findWorkspace, openWorkspaces } from "../me";
import type { OwnWorkspace } from "../model";
import { query, setQuery } from "../router";

/** Returns the user's only workspace, or the one selected in the URL. Undefined means all workspaces. */
export function chosenWorkspace() {
  const workspaces = openWorkspaces();
  if (workspaces.length === 1) return workspaces[0];

  return workspaces.find(({ slug, id }) => slug === query("workspace") || id === query("workspace"));
}

interface WorkspaceChoiceProps {
  /** The selected workspace, or undefined if all are selected. */
  workspace: OwnWorkspace | undefined;
  /** Whether to offer "All workspaces". */
  hasAll?: boolean;
}

/** A dropdown that stores the selected workspace in the URL. Users with only one workspace don't see it. */
export function WorkspaceChoice({ workspace, hasAll }: WorkspaceChoiceProps) {
  const workspaces = openWorkspaces();
  if (workspaces.length < 2) return null;

  return (
    <select
      aria-label="Workspace"
      value={workspace?.slug ?? ""}
      onChange={(event) => setQuery({ workspace: event.currentTarget.value })}
    >
      {hasAll && <option value="">All workspaces</option>}
      {workspaces.map(({ id, slug }) => (
        <option key={id} value={slug}>
          {slug}
        </option>
      ))}
    </select>
  );
}

/** Returns the slug for a workspace ID, or a placeholder if the user can no longer see that workspace. */
export const workspaceName = (id: string | undefined) => findWorkspace(id)?.slug ?? "unknown workspace";

/** What a screen shows to a user who isn't in any workspace. */
export const NoWorkspace = ({ title }: { title: string }) => (
  <Head
    title={title}
    sentence="You're not in a workspace yet. A workspace is where a team shares instances, jobs, and a budget. Ask an admin to add you."
  />
);
