// The members of a workspace, with what each member runs now and has spent today.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote, workspaceOption } from "../../commands";
import { Badge, Person } from "../../components/badges";
import { Confirm } from "../../components/confirm";
import { Action } from "../../components/controls";
import { Menu } from "../../components/menu";
import { Empty, Failure, Problem } from "../../components/placeholders";
import { Search, searchFilter } from "../../components/search";
import { money } from "../../format";
import { mayManage, me, roleIn } from "../../me";
import type { Member, OwnWorkspace } from "../../model";
import { colour } from "../../people";
import { href } from "../../router";
import type { Activity, Team } from "./team";

export type Role = Exclude<OwnWorkspace["role"], "cluster_admin">;

/** What a member with a role does. */
export const roleHints: Record<Role, string> = {
  member: "Can create and manage their own instances and jobs.",
  admin: "Can also manage members, limits, and everyone's instances.",
  owner: "Can do everything an admin can, plus assign roles and delete the workspace.",
};

const maxRows = 200;

export function Members({ team: { members, activity } }: { team: Team }) {
  const matches = searchFilter();
  const list = members.value.value;
  const found = list?.filter((member) => matches(`${member.user} ${member.role} ${member.blocked ? "blocked" : ""}`)) ?? [];
  return (
    <>
      <Problem of={members.error.value ? members : activity} />
      {list?.length === 0 && <Empty>No members yet. Cluster admins always have access.</Empty>}
      {!!list && list.length > 10 && <Search label="Search members" />}
      {!!list?.length && (
        <div class="scroll">
          <table aria-label="Members">
            <thead>
              <tr>
                <th>User</th>
                <th>Role</th>
                <th class="p2">Running now</th>
                <th class="p2 right">
                  Spent today
                  <span class="spent-bar p3" />
                </th>
                <th>
                  <span class="hidden-text">Actions</span>
                </th>
              </tr>
            </thead>
            <tbody>
              {found.slice(0, maxRows).map((member) => (
                <Row key={member.user} member={member} activity={activity.value.value} refresh={members.refresh} />
              ))}
            </tbody>
          </table>
          {found.length > maxRows && <p class="soft">{found.length - maxRows} more not shown. Search by name to find them.</p>}
          {found.length === 0 && <Empty>No matching members</Empty>}
        </div>
      )}
    </>
  );
}

function Row({ member, activity, refresh }: { member: Member; activity: Activity | undefined; refresh: () => Promise<void> }) {
  const runs = activity?.runs.filter((run) => run.user === member.user) ?? [];
  const spent = activity?.spent.get(member.user) ?? 0;
  return (
    <tr>
      <td class="text">
        <Person user={member.user} /> {member.user === me.value?.user && <small>(you)</small>}{" "}
        {member.blocked && <Badge tone="bad">blocked</Badge>}
      </td>
      <td>
        <RoleOf member={member} refresh={refresh} />
      </td>
      <td class="p2 text">
        {runs.slice(0, 3).map((run, at) => (
          <span key={run.run}>
            {at > 0 && ", "}
            {run.instance ? <a href={href(`instances/${run.instance}`)}>{run.name}</a> : "external run"}
          </span>
        ))}
        {runs.length > 3 && ` and ${runs.length - 3} more`}
        {runs.length === 0 && <span class="soft">–</span>}
      </td>
      <td class="p2 right">
        {activity ? money(spent) : "–"}
        <span class="spent-bar fades p3">
          <i style={{ width: `${(100 * spent) / Math.max(1, ...(activity?.spent.values() ?? []))}%`, background: colour(member.user) }} />
        </span>
      </td>
      <td class="right">
        {mayManage(member.workspace) && member.user !== me.value?.user && <MemberActions member={member} refresh={refresh} />}
      </td>
    </tr>
  );
}

function RoleOf({ member, refresh }: { member: Member; refresh: () => Promise<void> }) {
  const problem = useSignal<Error | undefined>(undefined);
  const mayAppoint =
    !me.value?.read_only && member.user !== me.value?.user && ["owner", "cluster_admin"].includes(roleIn(member.workspace) ?? "");
  if (!mayAppoint || !member.role) return <>{member.role || "not a member"}</>;
  const change = async (select: HTMLSelectElement) => {
    problem.value = undefined;
    const params = { path: { id: member.workspace, user: member.user } };
    try {
      await bodyOf(api.PATCH("/berth/v1/workspaces/{id}/members/{user}", { params, body: { role: select.value as Role } }));
      await refresh();
    } catch (error) {
      select.value = member.role ?? "";
      problem.value = error as Error;
    }
  };
  return (
    <>
      <select aria-label={`Role for ${member.user}`} value={member.role} onChange={(event) => change(event.currentTarget)}>
        {Object.entries(roleHints).map(([role, hint]) => (
          <option key={role} value={role} title={hint}>
            {role}
          </option>
        ))}
      </select>
      <Failure error={problem.value} />
    </>
  );
}

function MemberActions({ member, refresh }: { member: Member; refresh: () => Promise<void> }) {
  const { user, workspace } = member;
  const params = { params: { path: { id: workspace, user } } };
  const remove = () => bodyOf(api.DELETE("/berth/v1/workspaces/{id}/members/{user}", params)).then(refresh);
  const block = () => bodyOf(api.POST("/berth/v1/workspaces/{id}/members/{user}/block", params)).then(refresh);
  const unblock = () => bodyOf(api.POST("/berth/v1/workspaces/{id}/members/{user}/unblock", params)).then(refresh);
  return (
    <span class="row-actions">
      <Menu text="⋯" kind="icon" label={`Actions for ${user}`}>
        {(close) => (
          <>
            <Action run={() => (member.blocked ? unblock() : block()).then(close)}>{member.blocked ? "Unblock" : "Block"}</Action>
            {member.role && (
              <Confirm
                text="Remove"
                title={`Remove ${user}?`}
                command={`berth member rm ${quote(user)} ${workspaceOption(workspace)}`.trim()}
                run={() => remove().then(close)}
              >
                This stops {user}'s runs in this workspace and removes their keys and secrets, including service keys they issued. Their
                files are kept so you can transfer them.
              </Confirm>
            )}
          </>
        )}
      </Menu>
    </span>
  );
}
