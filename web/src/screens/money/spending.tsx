// What a period has cost: by day, by user, by GPU type and by workspace.
import { api, bodyOf } from "../../api";
import { Card, Empty, Failure, Meter } from "../../components/basics";
import { span, money } from "../../format";
import { eventsOf, useResource } from "../../live";
import type { UsageRow } from "../../model";
import { query, setQuery } from "../../router";
import { workspaceName } from "../workspaces";
import { DayChart } from "./chart";
import { daysOf, type Period } from "./period";
import { stackByDay } from "./stack";

type Dimension = "workspace" | "user" | "gpu_type";

const titles: Record<Dimension, string> = { workspace: "Workspace", user: "User", gpu_type: "GPU type" };

const nameIn = (row: UsageRow, dimension: Dimension): string =>
  dimension === "workspace" ? workspaceName(row.workspace) : row[dimension] || (dimension === "gpu_type" ? "without GPU" : "–");

interface SpendingProps {
  /** Slug of a workspace, or "*" for all workspaces that the user sees. */
  workspace: string;
  period: Period;
}

const useUsage = ({ workspace, period }: SpendingProps, by: ("day" | Dimension)[]) =>
  useResource(
    async () => (await bodyOf(api.GET("/berth/v1/usage", { params: { query: { workspace, ...period, by } } }))).items as UsageRow[],
    [workspace, period.since, period.until, by.join()],
    { changedBy: eventsOf("run.") },
  );

const maxGroups = 6; // the number of colours

export function SpendingByDay({ workspace, period }: SpendingProps) {
  const choices: Dimension[] = workspace === "*" ? ["workspace", "user", "gpu_type"] : ["user", "gpu_type"];
  const by = choices.find((choice) => choice === query("by")) ?? choices[0];
  const usage = useUsage({ workspace, period }, ["day", by]);
  const days = daysOf(period);
  const groups = stackByDay(usage.value.value ?? [], days, (row) => nameIn(row, by), maxGroups);
  const choose = (
    <label>
      by{" "}
      <select value={by} onChange={(event) => setQuery({ by: event.currentTarget.value })}>
        {choices.map((choice) => (
          <option key={choice} value={choice}>
            {titles[choice].toLowerCase().replace("gpu", "GPU")}
          </option>
        ))}
      </select>
    </label>
  );
  return (
    <Card title="Costs by day" aside={choose}>
      <Failure error={usage.error.value} />
      {usage.value.value && groups.length === 0 && <Empty>Nothing has cost money in this period. Runs cost money if their GPUs, cores or memory have a price.</Empty>}
      {groups.length > 0 && <DayChart days={days} groups={groups} />}
    </Card>
  );
}

/** The users, GPU types or workspaces that cost the most. */
export function Top({ workspace, period, by }: SpendingProps & { by: Dimension }) {
  const usage = useUsage({ workspace, period }, [by]);
  const rows = (usage.value.value ?? []).toSorted((a, b) => b.spent_micro_usd - a.spent_micro_usd);
  const total = rows.reduce((sum, row) => sum + row.spent_micro_usd, 0);
  return (
    <Card title={`By ${titles[by].toLowerCase().replace("gpu", "GPU")}`}>
      <Failure error={usage.error.value} />
      {usage.value.value && rows.length === 0 && <Empty>No runs in this period.</Empty>}
      {rows.length > 0 && (
        <table class="plain">
          <thead>
            <tr>
              <th>{titles[by]}</th>
              <th class="right">Cost</th>
              <th>
                <span class="hidden-text">Share</span>
              </th>
              <th class="right p2">GPU time</th>
              <th class="right p3">Idle</th>
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, 10).map((row) => (
              <tr key={nameIn(row, by)}>
                <td class="text">{nameIn(row, by)}</td>
                <td class="right">{money(row.spent_micro_usd)}</td>
                <td>
                  <Meter share={row.spent_micro_usd / total} />
                </td>
                <td class="right p2">{span(row.gpu_ms)}</td>
                <td class="right p3">{row.idle_gpu_ms ? `${span(row.idle_gpu_ms)}, ${money(row.idle_micro_usd ?? 0)}` : "–"}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {rows.length > 10 && <small>and {rows.length - 10} more</small>}
    </Card>
  );
}
