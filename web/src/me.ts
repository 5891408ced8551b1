// What the signed-in user sees and may do. The server decides; the page only hides what the server would refuse.
import { effect, signal } from "@preact/signals";
import { api, bodyOf } from "./api";
import type { Instance, Me, OwnWorkspace } from "./model";
import { session } from "./session";

/** The signed-in user; undefined until the server has answered. */
export const me = signal<Me | undefined>(undefined);

effect(() => {
  if (session.value?.user !== me.peek()?.user) me.value = undefined;
});

/** Reads the workspaces and the roles of the user. */
export async function loadMe() {
  try {
    me.value = (await bodyOf(api.GET("/berth/v1/me"))) as Me;
  } catch {
    if (session.value?.user) setTimeout(loadMe, 2000); // the screens need the answer
  }
}

/** Returns a workspace of the user, given by its id or slug. */
export const findWorkspace = (workspace: string | undefined): OwnWorkspace | undefined =>
  me.value?.workspaces.find(({ id, slug }) => id === workspace || slug === workspace);

/** Returns the workspaces of the user in which instances can run. */
export const openWorkspaces = () => (me.value?.workspaces ?? []).filter(({ archived }) => !archived);

/** Returns the workspace to preselect: the one that commands use without -w, or else the first. */
export const homeWorkspace = () => openWorkspaces().find(({ slug }) => slug === me.value?.implicit_workspace) ?? openWorkspaces()[0];

/** Returns the role of the user in a workspace, given by its id or slug. */
export const roleIn = (workspace: string): OwnWorkspace["role"] | undefined =>
  me.value?.cluster_admin ? "cluster_admin" : findWorkspace(workspace)?.role;

/** Whether the user may change hosts, GPUs, prices and the limits of the cluster. */
export const mayManageCluster = () => !!me.value?.cluster_admin && !me.value.read_only;

/** Whether the user may change the members, limits and keys of a workspace. */
export function mayManage(workspace: string): boolean {
  const role = roleIn(workspace);
  return !me.value?.read_only && role !== undefined && role !== "member";
}

/** Whether the user may read the files and logs of an instance. */
export const mayRead = (instance: Instance) =>
  !!me.value?.read_contents && (me.value.user === instance.owner || !["member", undefined].includes(roleIn(instance.workspace)));

/** Whether the user may read the sweep values, the metrics and the results of an instance. */
export const mayReadResults = (instance: Instance) => mayRead(instance) || (!!me.value?.read_contents && instance.results_access === "members");

/** Whether the page shows the log of an instance. The server says why if the log of a colleague's job is closed all the same. */
export const mayReadLog = (instance: Instance) => mayRead(instance) || (mayReadResults(instance) && instance.kind === "job");

/** Whether the user may stop, start and delete an instance, and open a terminal. */
export const mayChange = (instance: Instance) => mayRead(instance) && !me.value?.read_only;

/** Whether the owner of an instance has opened its pages to the user. */
export const mayVisit = ({ web_access: access, web_users: visitors }: Instance) =>
  access === "public" || ((access === "members" || !!visitors?.includes(me.value?.user ?? "")) && !me.value?.read_only);
