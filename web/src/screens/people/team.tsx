// The members of a workspace with what they run and spend, and the sentences about them.
import { api, bodyOf, listAll } from "../../api";
import { Skeleton } from "../../components/placeholders";
import { count, money } from "../../format";
import { eventsOf, useResource } from "../../live";
import { openWorkspaces } from "../../me";
import type { Member, OwnWorkspace } from "../../model";
import { isMe } from "../../people";

async function readActivity(id: string) {
  const today = new Date().toISOString().slice(0, 10); // the days of budgets are days in UTC
  const [usage, costs] = await Promise.all([
    bodyOf(api.GET("/berth/v1/workspaces/{id}/usage", { params: { path: { id } } })),
    bodyOf(api.GET("/berth/v1/usage", { params: { query: { workspace: id, since: today, until: today, by: ["user"] } } })),
  ]);
  return {
    runs: usage.concurrency?.holders ?? [],
    spent: new Map((costs.items ?? []).map((row) => [row.user ?? "", row.spent_micro_usd])),
  };
}

export type Activity = Awaited<ReturnType<typeof readActivity>>;

export const useTeam = (id: string) => ({
  members: useResource(
    () => listAll<Member>((page) => api.GET("/berth/v1/workspaces/{id}/members", { params: { path: { id }, query: page } })),
    [id],
    {
      changedBy: eventsOf("member."),
    },
  ),
  activity: useResource(() => readActivity(id), [id], { polls: true, changedBy: eventsOf("run.") }),
});

export type Team = ReturnType<typeof useTeam>;

export function teamTitle({ members }: Team, workspace: OwnWorkspace): string {
  const number = members.value.value?.filter(({ role }) => role).length;
  if (number === undefined) return "Team";
  const place = workspace.default && openWorkspaces().length === 1 ? "" : ` in ${workspace.slug}`;
  return number === 0 ? `No members${place} yet` : `${count(number, "member")}${place}`;
}

export function TeamSentence({ team: { activity } }: { team: Team }) {
  if (!activity.value.value) return activity.error.value ? null : <Skeleton width={280} />;
  const { runs, spent } = activity.value.value;
  const active = new Set(runs.map(({ user }) => user)).size;
  const [top] = [...spent].filter(([user, amount]) => user && amount >= 10_000).sort((a, b) => b[1] - a[1]);
  return (
    <>
      {active === 0 ? (
        "No active runs. "
      ) : (
        <>
          <b>{count(active, "user")}</b> {active === 1 ? "has" : "have"} active runs.{" "}
        </>
      )}
      {top && (
        <>
          {isMe(top[0]) ? (
            "You've"
          ) : (
            <>
              <b>{top[0]}</b> has
            </>
          )}{" "}
          spent the most today: <b>{money(top[1])}</b>.
        </>
      )}
    </>
  );
}
