// Sums of the server, as one row for each person or project.
import type { UsageRow } from "../../model";
import type { Period } from "./period";

/** The costs of a person, a project, a workspace or a GPU type in a period. Amounts are in micro-USD. */
export interface Sums {
  id: string;
  cost: number;
  idleCost: number;
  gpuMs: number;
  idleMs: number;
  /** The cost of each step of the period that has begun. */
  steps: number[];
}

export interface Group extends Sums {
  name: string;
  colour: (use?: "load" | "held" | "edge") => string;
}

/** Sums rows by an id. The most expensive comes first. */
export function sumRows(rows: UsageRow[], idOf: (row: UsageRow) => string, { from, step }: Period, steps: number): Sums[] {
  const all = new Map<string, Sums>();
  for (const row of rows) {
    const id = idOf(row);
    const sums = all.get(id) ?? { id, cost: 0, idleCost: 0, gpuMs: 0, idleMs: 0, steps: Array<number>(steps).fill(0) };
    all.set(id, sums);
    sums.cost += row.spent_micro_usd;
    sums.idleCost += row.idle_micro_usd ?? 0;
    sums.gpuMs += row.gpu_ms;
    sums.idleMs += row.idle_gpu_ms ?? 0;
    sums.steps[Math.min(steps - 1, Math.floor((Date.parse(row.hour ?? row.day ?? "") - from) / step))] += row.spent_micro_usd;
  }
  return [...all.values()].sort((a, b) => b.cost - a.cost || b.gpuMs - a.gpuMs || a.id.localeCompare(b.id));
}

/**
 * Returns the upper edges of stacked areas. An edge has the sum of the groups up to its own, from the beginning of the
 * period to the end of each step, after a first 0.
 */
export function stackEdges(groups: Pick<Sums, "steps">[]): number[][] {
  const edges: number[][] = [];
  for (const { steps } of groups) {
    let sum = 0;
    edges.push([0, ...steps.map((cost, at) => (sum += cost) + (edges.at(-1)?.[at + 1] ?? 0))]);
  }
  return edges;
}

/** Returns one to four round amounts below an amount, for the lines of a chart. */
export function gridLines(highest: number): number[] {
  const power = 10 ** Math.floor(Math.log10(highest / 4.5));
  const distance = [1, 2, 5, 10].map((factor) => factor * power).find((candidate) => candidate * 4.5 >= highest)!;
  return [1, 2, 3, 4].map((number) => number * distance).filter((amount) => amount < highest);
}
