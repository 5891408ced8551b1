// Loads a workspace's members along with their runs and spending, and summarizes them for the headline.
import { api, bodyOf, listAll } from "../../api";
import { Skeleton } from "../../components/placeholders";
import { count, money } from "../../format";
import { eventsOf, useResource } from "../../live";
import { openWorkspaces } from "../../me";
import type { Member, OwnWorkspace } from "../../model";
import { isMe } from "../../people";

/** One cent, in micro-dollars. The headline ignores anyone who has spent less. */
const oneCent = 10_000;

/** Reads the workspace's active runs and what each user has spent today. */
async function readActivity(id: string) {
  const today = new Date().toISOString().slice(0, 10); // budgets count days in UTC
  const [usage, costs] = await Promise.all([
    bodyOf(api.GET("/berth/v1/workspaces/{id}/usage", { params: { path: { id } } })),
    bodyOf(
      api.GET("/berth/v1/usage", { params: { query: { workspace: id, since: today, until: today, by: ["user"] } } }),
    ),
  ]);

  return {
    runs: usage.concurrency?.holders ?? [],
    // Micro-dollars, keyed by user.
    spent: new Map((costs.items ?? []).map((row) => [row.user ?? "", row.spent_micro_usd])),
  };
}

export type Activity = Awaited<ReturnType<typeof readActivity>>;

function readMembers(id: string) {
  return listAll<Member>((page) =>
    api.GET("/berth/v1/workspaces/{id}/members", { params: { path: { id }, query: page } }),
  );
}

export const useTeam = (id: string) => ({
  members: useResource(() => readMembers(id), [id], { changedBy: eventsOf("member.") }),
  activity: useResource(() => readActivity(id), [id], { polls: true, changedBy: eventsOf("run.") }),
});

export type Team = ReturnType<typeof useTeam>;

/** Returns the screen's title, such as "3 members in vision". Users who are listed without a role aren't members. */
export function teamTitle({ members }: Team, workspace: OwnWorkspace): string {
  const memberCount = members.value.value?.filter(({ role }) => role).length;
  if (memberCount === undefined) return "Team";

  const isOnlyWorkspace = workspace.default && openWorkspaces().length === 1;
  const place = isOnlyWorkspace ? "" : ` in ${workspace.slug}`;
  return memberCount === 0 ? `No members${place} yet` : `${count(memberCount, "member")}${place}`;
}

/** Says how many users have active runs, and who has spent the most today. */
export function TeamSentence({ team: { activity } }: { team: Team }) {
  if (!activity.value.value) return activity.error.value ? null : <Skeleton width={280} />;

  const { runs, spent } = activity.value.value;
  const activeUsers = new Set(runs.map(({ user }) => user)).size;
  const [topSpender] = [...spent]
    .map(([user, amount]) => ({ user, amount }))
    .filter(({ user, amount }) => user && amount >= oneCent)
    .sort((a, b) => b.amount - a.amount);

  return (
    <>
      {activeUsers === 0 ? (
        "No active runs. "
      ) : (
        <>
          <b>{count(activeUsers, "user")}</b> {activeUsers === 1 ? "has" : "have"} active runs.{" "}
        </>
      )}
      {topSpender && (
        <>
          {isMe(topSpender.user) ? (
            "You've"
          ) : (
            <>
              <b>{topSpender.user}</b> has
            </>
          )}{" "}
          spent the most today: <b>{money(topSpender.amount)}</b>.
        </>
      )}
    </>
  );
}
