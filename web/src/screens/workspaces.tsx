// The choice of a workspace on the screens about instances, money and people.
import { Head } from "../components/sections";
import { findWorkspace, openWorkspaces } from "../me";
import type { OwnWorkspace } from "../model";
import { query, setQuery } from "../router";

/** Returns the workspace in the address, or undefined for all workspaces. */
export function chosenWorkspace() {
  const all = openWorkspaces();
  return all.length === 1 ? all[0] : all.find(({ slug, id }) => slug === query("workspace") || id === query("workspace"));
}

interface WorkspaceChoiceProps {
  /** The chosen workspace; undefined: all workspaces. */
  workspace: OwnWorkspace | undefined;
  /** Whether the user can choose all workspaces together. */
  hasAll?: boolean;
}

/** A choice that changes the address. Users with one workspace have no choice. */
export function WorkspaceChoice({ workspace, hasAll }: WorkspaceChoiceProps) {
  const workspaces = openWorkspaces();
  if (workspaces.length < 2) return null;
  return (
    <select aria-label="Workspace" value={workspace?.slug ?? ""} onChange={(event) => setQuery({ workspace: event.currentTarget.value })}>
      {hasAll && <option value="">All workspaces</option>}
      {workspaces.map(({ id, slug }) => (
        <option key={id} value={slug}>
          {slug}
        </option>
      ))}
    </select>
  );
}

/** Returns the slug of a workspace for its id. The user may not see the workspace any longer. */
export const workspaceName = (id: string | undefined) => findWorkspace(id)?.slug ?? "unknown workspace";

/** What a screen shows to a user without workspaces. */
export const NoWorkspace = ({ title }: { title: string }) => (
  <Head
    title={title}
    sentence="You're not in a workspace yet. A workspace is where a team shares instances, jobs, and a budget. Ask an admin to add you."
  />
);
