// Loads the costs of a period, grouped by one dimension: person, project, workspace or GPU type.
//
// The scope is a workspace, or "*" for all workspaces. Times are in milliseconds since the epoch.
import { api, bodyOf } from "../../api";
import { gpuName } from "../../format";
import { eventsOf, useResource } from "../../live";
import type { UsageRow } from "../../model";
import { color, colorOf, projectColor, type Use } from "../../people";
import type { Resource } from "../../resource";
import { query } from "../../router";
import { dayOf, type Period, periodAt, stepsUntil } from "./period";
import { type Group, sumRows, type Sums } from "./sums";

export type Dimension = "user" | "project" | "workspace" | "gpu_type";

/** Returns the dimensions that costs can be grouped by in one workspace, or in all of them ("*"). */
export const dimensionsOf = (scope: string): Dimension[] =>
  scope === "*" ? ["user", "project", "workspace", "gpu_type"] : ["user", "project", "gpu_type"];

export const chosenDimension = (scope: string) => dimensionsOf(scope).find((name) => name === query("by")) ?? "user";

/** A field that the server can group usage rows by. */
type Column = "day" | "hour" | Dimension;

/** Loads the usage rows for a time range. Set growing if the range hasn't ended yet, to keep the rows up to date. */
function useRows(workspace: string, from: number, until: number, by: Column[], growing: boolean) {
  const load = async (): Promise<UsageRow[]> => {
    if (from >= until) return [];

    const filter = { workspace, since: dayOf(from), until: dayOf(until - 1), by };
    const usage = await bodyOf(api.GET("/berth/v1/usage", { params: { query: filter } }));
    return usage.items as UsageRow[];
  };

  return useResource(load, [workspace, from, until, by.join(), growing], {
    polls: growing,
    changedBy: growing ? eventsOf("run.succeeded", "run.failed", "run.stopped", "project.") : undefined,
  });
}

/**
 * Keeps the costs of a period up to date. present is the current time. The result's sources are the underlying
 * requests, for reporting errors, and groups is undefined until all of them have loaded.
 */
export function useCosts(
  scope: string,
  period: Period,
  by: Dimension,
  present: number,
): { groups?: Group[]; sources: Resource<unknown>[] } {
  const columns: Column[] = [period.unit === "day" ? "hour" : "day", by];

  // Split the period at the start of the current month, so that only this month's rows are polled.
  const monthStart = periodAt("month", present).from;
  const split = Math.min(period.until, Math.max(period.from, monthStart));
  const earlier = useRows(scope, period.from, split, columns, /* growing */ false);
  const recent = useRows(scope, split, period.until, columns, present < period.until);
  const rows = earlier.value.value && recent.value.value && [...earlier.value.value, ...recent.value.value];

  const sources = [earlier, recent];
  if (!rows) return { sources };

  const names = new Map(rows.map((row) => [row[by], by === "project" ? row.project_name : row.workspace_name]));
  const totals = sumRows(rows, (row) => row[by] ?? "", period, stepsUntil(period, present));
  const groups = totals.map((sums, rank) => groupOf(sums, by, rank, names.get(sums.id)));
  return { groups, sources };
}

/** Adds a name and a color to a group's sums. Workspaces and GPU types take the palette's colors in order of cost. */
function groupOf(sums: Sums, by: Dimension, rank: number, serverName = sums.id): Group {
  const { id } = sums;
  if (by === "user") return { ...sums, name: id, color: (use?: Use) => color(id, use) };

  if (!id) {
    const name = by === "project" ? "No project" : "No GPU";
    return { ...sums, name, color: (use?: Use) => color("", use) };
  }

  if (by === "project") return { ...sums, name: serverName, color: (use?: Use) => projectColor(serverName, use) };

  const name = by === "workspace" ? serverName : gpuName(id);
  return { ...sums, name, color: (use?: Use) => colorOf(rank, use) };
}
