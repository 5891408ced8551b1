// Loads the costs of a period, grouped by one dimension: person, project, workspace or GPU type.
//
// The scope is a workspace, or "*" for all workspaces. Times are in milliseconds since the epoch.
import { api, bodyOf, listAll } from "../../api";
import { gpuName } from "../../format";
import { eventsOf, useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { UsageRow } from "../../model";
import { color, colorOf, projectColor, type Use } from "../../people";
import type { Resource } from "../../resource";
import { query } from "../../router";
import { workspaceName } from "../workspaces";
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
    changedBy: growing ? eventsOf("run.succeeded", "run.failed", "run.stopped") : undefined,
  });
}

const listProjects = (id: string) =>
  listAll<{ id: string; title: string }>((page) =>
    api.GET("/berth/v1/workspaces/{id}/projects", { params: { path: { id }, query: page } }),
  );

/** Loads the titles of all projects in the given workspaces, keyed by project ID. */
function useProjectTitles(workspaces: string[]) {
  const load = async () => {
    const lists = await Promise.all(workspaces.map(listProjects));
    return new Map(lists.flat().map(({ id, title }) => [id, title]));
  };
  return useResource(load, [workspaces.join()], { changedBy: eventsOf("project.") });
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
  if (by === "project") columns.push("workspace"); // needed to look up the project's title

  // Split the period at the start of the current month, so that only this month's rows are polled.
  const monthStart = periodAt("month", present).from;
  const split = Math.min(period.until, Math.max(period.from, monthStart));
  const earlier = useRows(scope, period.from, split, columns, /* growing */ false);
  const recent = useRows(scope, split, period.until, columns, present < period.until);
  const rows = earlier.value.value && recent.value.value && [...earlier.value.value, ...recent.value.value];

  // Look up project titles in the workspaces that the user can still see.
  const projectRows = rows?.filter(({ project, workspace }) => project && findWorkspace(workspace)) ?? [];
  const workspaces = new Set(projectRows.map(({ workspace }) => workspace!));
  const titles = useProjectTitles([...workspaces].sort());

  const sources = [earlier, recent, titles];
  if (!rows || !titles.value.value) return { sources };

  const projectTitles = titles.value.value;
  const totals = sumRows(rows, (row) => row[by] ?? "", period, stepsUntil(period, present));
  const groups = totals.map((sums, rank) => groupOf(sums, by, rank, projectTitles));
  return { groups, sources };
}

/** Adds a name and a color to a group's sums. Workspaces and GPU types take the palette's colors in order of cost. */
function groupOf(sums: Sums, by: Dimension, rank: number, projectTitles: Map<string, string>): Group {
  const { id } = sums;
  if (by === "user") return { ...sums, name: id, color: (use?: Use) => color(id, use) };

  if (!id) {
    const name = by === "project" ? "No project" : "No GPU";
    return { ...sums, name, color: (use?: Use) => color("", use) };
  }

  if (by === "project") {
    const name = projectTitles.get(id) ?? "Deleted project";
    return { ...sums, name, color: (use?: Use) => projectColor(name, use) };
  }

  const name = by === "workspace" ? workspaceName(id) : gpuName(id);
  return { ...sums, name, color: (use?: Use) => colorOf(rank, use) };
}
