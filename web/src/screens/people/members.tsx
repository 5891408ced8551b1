// The table of a workspace's members, showing what each one is running and has spent today.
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
import { canManage, me, roleIn } from "../../me";
import type { Member, OwnWorkspace } from "../../model";
import { color } from "../../people";
import { href } from "../../router";
import type { Activity, Team } from "./team";

export type Role = Exclude<OwnWorkspace["role"], "cluster_admin">;

/** Describes what each role can do. */
export const roleHints: Record<Role, string> = {
  member: "Can create and manage their own instances and jobs.",
  admin: "Can also manage members, limits, and everyone's instances.",
  owner: "Can do everything an admin can, plus assign roles and delete the workspace.",
};

const maxRows = 200;
const maxRowsWithoutSearch = 10;
const maxRunsPerRow = 3;

const searchText = ({ user, role, blocked }: Member) => `${user} ${role} ${blocked ? "blocked" : ""}`;

export function Members({ team: { members, activity } }: { team: Team }) {
  const matches = searchFilter();
  const list = members.value.value; // undefined while loading
  const found = list?.filter((member) => matches(searchText(member))) ?? [];

  return (
    <>
      <Problem of={members.error.value ? members : activity} />
      {list?.length === 0 && <Empty>No members yet. Cluster admins always have access.</Empty>}
      {!!list && list.length > maxRowsWithoutSearch && <Search label="Search members" />}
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
          {found.length > maxRows && (
            <p class="soft">{found.length - maxRows} more not shown. Search by name to find them.</p>
          )}
          {found.length === 0 && <Empty>No matching members</Empty>}
        </div>
      )}
    </>
  );
}

interface MemberProps {
  member: Member;
  refresh: () => Promise<void>;
}

function Row({ member, activity, refresh }: MemberProps & { activity: Activity | undefined }) {
  const isSelf = member.user === me.value?.user;
  const runs = activity?.runs.filter((run) => run.user === member.user) ?? [];

  // The bar is scaled to the member who has spent the most.
  const spent = activity?.spent.get(member.user) ?? 0;
  const mostSpent = Math.max(1, ...(activity?.spent.values() ?? []));
  const barPercent = (100 * spent) / mostSpent;

  return (
    <tr>
      <td class="text">
        <Person user={member.user} /> {isSelf && <small>(you)</small>}{" "}
        {member.blocked && <Badge tone="bad">blocked</Badge>}
      </td>
      <td>
        <RoleOf member={member} refresh={refresh} />
      </td>
      <td class="p2 text">
        {runs.slice(0, maxRunsPerRow).map((run, at) => (
          <span key={run.run}>
            {at > 0 && ", "}
            {run.instance ? <a href={href(`instances/${run.instance}`)}>{run.name}</a> : "external run"}
          </span>
        ))}
        {runs.length > maxRunsPerRow && ` and ${runs.length - maxRunsPerRow} more`}
        {runs.length === 0 && <span class="soft">–</span>}
      </td>
      <td class="p2 right">
        {activity ? money(spent) : "–"}
        <span class="spent-bar fades p3">
          <i style={{ width: `${barPercent}%`, background: color(member.user) }} />
        </span>
      </td>
      <td class="right">
        {canManage(member.workspace) && !isSelf && <MemberActions member={member} refresh={refresh} />}
      </td>
    </tr>
  );
}

/** Reports whether the current user can change a member's role. Nobody can change their own. */
function canChangeRole(member: Member): boolean {
  if (me.value?.read_only || member.user === me.value?.user) return false;

  const ownRole = roleIn(member.workspace);
  return ownRole === "owner" || ownRole === "cluster_admin";
}

/** Shows a member's role, as a dropdown if the current user can change it. */
function RoleOf({ member, refresh }: MemberProps) {
  const problem = useSignal<Error | undefined>(undefined);
  if (!canChangeRole(member) || !member.role) return <>{member.role || "not a member"}</>;

  const change = async (select: HTMLSelectElement) => {
    problem.value = undefined;
    const params = { path: { id: member.workspace, user: member.user } };
    const body = { role: select.value as Role };

    try {
      await bodyOf(api.PATCH("/berth/v1/workspaces/{id}/members/{user}", { params, body }));
      await refresh();
    } catch (error) {
      select.value = member.role ?? ""; // the change failed, so show the old role again
      problem.value = error as Error;
    }
  };

  return (
    <>
      <select
        aria-label={`Role for ${member.user}`}
        value={member.role}
        onChange={(event) => change(event.currentTarget)}
      >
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

function MemberActions({ member, refresh }: MemberProps) {
  const { user, workspace } = member;
  const params = { params: { path: { id: workspace, user } } };
  const remove = () => bodyOf(api.DELETE("/berth/v1/workspaces/{id}/members/{user}", params)).then(refresh);
  const block = () => bodyOf(api.POST("/berth/v1/workspaces/{id}/members/{user}/block", params)).then(refresh);
  const unblock = () => bodyOf(api.POST("/berth/v1/workspaces/{id}/members/{user}/unblock", params)).then(refresh);
  const toggleBlocked = member.blocked ? unblock : block;

  return (
    <span class="row-actions">
      <Menu text="⋯" kind="icon" label={`Actions for ${user}`}>
        {(close) => (
          <>
            <Action run={() => toggleBlocked().then(close)}>{member.blocked ? "Unblock" : "Block"}</Action>
            {member.role && (
              <Confirm
                text="Remove"
                title={`Remove ${user}?`}
                command={`berth member rm ${quote(user)} ${workspaceOption(workspace)}`.trim()}
                run={() => remove().then(close)}
              >
                This stops {user}'s runs in this workspace and removes their keys and secrets, including service keys
                they issued. Their files are kept so you can transfer them.
              </Confirm>
            )}
          </>
        )}
      </Menu>
    </span>
  );
}
