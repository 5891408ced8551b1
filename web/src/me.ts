// What the signed-in user can see and do. The server enforces these rules. The page only uses them to hide actions
// that the server would refuse.
import { effect, signal } from "@preact/signals";
import { api, bodyOf } from "./api";
import type { Instance, Me, OwnWorkspace } from "./model";
import { session } from "./session";

const retryDelayMs = 2000;

/** The signed-in user, or undefined until the server has responded. */
export const me = signal<Me | undefined>(undefined);

// Forget the previous user after a sign-out, or when someone else signs in.
effect(() => {
  if (session.value?.user !== me.peek()?.user) me.value = undefined;
});

/** Loads the user's workspaces and roles. Every screen needs them, so a failed request is retried until sign-out. */
export async function loadMe() {
  try {
    me.value = (await bodyOf(api.GET("/berth/v1/me"))) as Me;
  } catch {
    if (session.value?.user) setTimeout(loadMe, retryDelayMs);
  }
}

/** Looks up one of the user's workspaces by ID or slug. */
export const findWorkspace = (workspace: string | undefined): OwnWorkspace | undefined =>
  me.value?.workspaces.find(({ id, slug }) => id === workspace || slug === workspace);

/** Returns the user's workspaces that aren't archived. Instances can run only in these. */
export const openWorkspaces = () => (me.value?.workspaces ?? []).filter(({ archived }) => !archived);

/** Returns the workspace to preselect: the one that the CLI uses when -w isn't given, or else the first. */
export function homeWorkspace() {
  const workspaces = openWorkspaces();
  return workspaces.find(({ slug }) => slug === me.value?.implicit_workspace) ?? workspaces[0];
}

/** Returns the user's role in the workspace with the given ID or slug. */
export const roleIn = (workspace: string): OwnWorkspace["role"] | undefined =>
  me.value?.cluster_admin ? "cluster_admin" : findWorkspace(workspace)?.role;

/** Whether the user's role in a workspace is higher than that of an ordinary member. */
function isAdminOf(workspace: string): boolean {
  const role = roleIn(workspace);
  return role !== undefined && role !== "member";
}

/** Whether the user may change nodes, GPUs, prices and cluster limits. */
export const canManageCluster = () => !!me.value?.cluster_admin && !me.value.read_only;

/** Whether the user may change the members, limits and keys of a workspace. */
export const canManage = (workspace: string) => isAdminOf(workspace) && !me.value?.read_only;

/** Whether the user may read the files and logs of an instance. */
export function canRead(instance: Instance): boolean {
  if (!me.value?.read_contents) return false;
  return me.value.user === instance.owner || isAdminOf(instance.workspace);
}

/** Whether the user may read an instance's results, its metrics and its parameter values in a sweep. */
export function canReadResults(instance: Instance): boolean {
  if (canRead(instance)) return true;
  return !!me.value?.read_contents && instance.results_access === "members";
}

/** Whether to show an instance's log. For a colleague's job, the server may still refuse, with an explanation. */
export function canReadLog(instance: Instance): boolean {
  if (canRead(instance)) return true;
  return canReadResults(instance) && instance.kind === "job";
}

/** Whether the user may stop, start and delete an instance, and open a terminal in it. */
export const canChange = (instance: Instance) => canRead(instance) && !me.value?.read_only;

/** Whether the owner of an instance has shared its web apps with the user. */
export function canVisit({ web_access: access, web_users: visitors }: Instance): boolean {
  if (access === "public") return true;

  const invited = access === "members" || !!visitors?.includes(me.value?.user ?? "");
  return invited && !me.value?.read_only;
}
