// Adds up the server's usage rows by person, project, workspace or GPU type.
import type { UsageRow } from "../../model";
import type { Period } from "./period";

/** The costs of a person, a project, a workspace or a GPU type in a period. Amounts are in micro-USD. */
export interface Sums {
  id: string;
  cost: number;
  idleCost: number;
  gpuMs: number;
  idleMs: number;
  /** The cost in each step (hour or day) of the period so far. */
  steps: number[];
}

/** Sums with a name and a color for display. */
export interface Group extends Sums {
  name: string;
  /** Returns one shade of the color: "load" is the strong fill, "held" is the pale fill, and "edge" is for lines. */
  color: (use?: "load" | "held" | "edge") => string;
}

/** Adds up the rows that have the same ID, and returns the results with the most expensive first. */
export function sumRows(
  rows: UsageRow[],
  idOf: (row: UsageRow) => string,
  { from, step }: Period,
  stepCount: number,
): Sums[] {
  const sumsById = new Map<string, Sums>();
  for (const row of rows) {
    const id = idOf(row);
    let sums = sumsById.get(id);
    if (!sums) {
      sums = { id, cost: 0, idleCost: 0, gpuMs: 0, idleMs: 0, steps: Array<number>(stepCount).fill(0) };
      sumsById.set(id, sums);
    }

    sums.cost += row.spent_micro_usd;
    sums.idleCost += row.idle_micro_usd ?? 0;
    sums.gpuMs += row.gpu_ms;
    sums.idleMs += row.idle_gpu_ms ?? 0;

    // A row that is newer than the last step is added to the last step.
    const time = Date.parse(row.hour ?? row.day ?? "");
    const index = Math.min(stepCount - 1, Math.floor((time - from) / step));
    sums.steps[index] += row.spent_micro_usd;
  }

  return [...sumsById.values()].sort((a, b) => b.cost - a.cost || b.gpuMs - a.gpuMs || a.id.localeCompare(b.id));
}

/**
 * Returns the upper edge of each group's area in a stacked chart of cumulative costs. An edge starts at 0, and then has
 * an amount for each step. For example, the steps [1, 2] and [10, 10] give the edges [0, 1, 3] and [0, 11, 23].
 */
export function stackEdges(groups: Pick<Sums, "steps">[]): number[][] {
  const edges: number[][] = [];
  for (const { steps } of groups) {
    const edgeBelow = edges.at(-1) ?? [];
    const edge = [0];

    let total = 0;
    for (const [index, cost] of steps.entries()) {
      total += cost;
      edge.push(total + (edgeBelow[index + 1] ?? 0));
    }
    edges.push(edge);
  }

  return edges;
}

/** The height of a chart is at most this many times the spacing of its grid lines, which allows four lines. */
const maxIntervals = 4.5;

/** Returns one to four round amounts below highest, at which a chart draws its grid lines. */
export function gridLines(highest: number): number[] {
  // Use the smallest spacing that is 1, 2 or 5 times a power of ten, and doesn't need too many lines.
  const power = 10 ** Math.floor(Math.log10(highest / maxIntervals));
  const candidates = [1, 2, 5, 10].map((factor) => factor * power);
  const spacing = candidates.find((candidate) => candidate * maxIntervals >= highest)!;

  return [1, 2, 3, 4].map((multiple) => multiple * spacing).filter((amount) => amount < highest);
}
