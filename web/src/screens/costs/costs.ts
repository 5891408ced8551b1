// The costs of a period by person, project, workspace or GPU type.
import { api, bodyOf, listAll } from "../../api";
import { gpuName } from "../../format";
import { eventsOf, useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { UsageRow } from "../../model";
import { colour, colourOf, projectColour, type Use } from "../../people";
import type { Resource } from "../../resource";
import { query } from "../../router";
import { workspaceName } from "../workspaces";
import { dayOf, type Period, periodAt, stepsUntil } from "./period";
import { type Group, sumRows } from "./sums";

export type Dimension = "user" | "project" | "workspace" | "gpu_type";

/** Returns the dimensions for a workspace, or for all workspaces ("*"). */
export const dimensionsOf = (scope: string): Dimension[] =>
  scope === "*" ? ["user", "project", "workspace", "gpu_type"] : ["user", "project", "gpu_type"];

export const chosenDimension = (scope: string) => dimensionsOf(scope).find((name) => name === query("by")) ?? "user";

/** Reads the rows from one time until another. The rows of the present still grow. */
function useRows(workspace: string, from: number, until: number, by: ("day" | "hour" | Dimension)[], isGrowing: boolean) {
  const read = async () =>
    (await bodyOf(api.GET("/berth/v1/usage", { params: { query: { workspace, since: dayOf(from), until: dayOf(until - 1), by } } }))).items;
  return useResource(async () => (from < until ? ((await read()) as UsageRow[]) : []), [workspace, from, until, by.join(), isGrowing], {
    polls: isGrowing,
    changedBy: isGrowing ? eventsOf("run.succeeded", "run.failed", "run.stopped") : undefined,
  });
}

/** Reads the titles of the projects of some workspaces, by id. */
const useProjectTitles = (workspaces: string[]) =>
  useResource(
    async () => {
      const lists = workspaces.map((id) =>
        listAll<{ id: string; title: string }>((page) =>
          api.GET("/berth/v1/workspaces/{id}/projects", { params: { path: { id }, query: page } }),
        ),
      );
      return new Map((await Promise.all(lists)).flat().map(({ id, title }) => [id, title]));
    },
    [workspaces.join()],
    { changedBy: eventsOf("project.") },
  );

/** Keeps the costs of a period up to date. groups is undefined until all sources are read. */
export function useCosts(
  scope: string,
  period: Period,
  by: Dimension,
  present: number,
): { groups?: Group[]; sources: Resource<unknown>[] } {
  const columns = [period.unit === "day" ? "hour" : "day", by, ...(by === "project" ? (["workspace"] as const) : [])] as const;
  // Only the rows of the present month are read again and again.
  const growsFrom = Math.min(period.until, Math.max(period.from, periodAt("month", present).from));
  const earlier = useRows(scope, period.from, growsFrom, [...columns], false);
  const recent = useRows(scope, growsFrom, period.until, [...columns], present < period.until);
  const rows = earlier.value.value && recent.value.value && [...earlier.value.value, ...recent.value.value];
  const withProjects = new Set(rows?.flatMap(({ project, workspace }) => (project && findWorkspace(workspace) ? [workspace!] : [])));
  const titles = useProjectTitles([...withProjects].sort());
  const sources = [earlier, recent, titles];
  if (!rows || !titles.value.value) return { sources };
  const groups = sumRows(rows, (row) => row[by] ?? "", period, stepsUntil(period, present)).map((sums, rank): Group => {
    const { id } = sums;
    if (by === "user") return { ...sums, name: id, colour: (use?: Use) => colour(id, use) };
    if (!id) return { ...sums, name: by === "project" ? "No project" : "No GPU", colour: (use?: Use) => colour("", use) };
    const name =
      by === "project" ? (titles.value.value!.get(id) ?? "Deleted project") : by === "workspace" ? workspaceName(id) : gpuName(id);
    return { ...sums, name, colour: (use?: Use) => (by === "project" ? projectColour(name, use) : colourOf(rank, use)) };
  });
  return { groups, sources };
}
