// Assigns the runs of a sweep (one task for each combination of parameter values) to the cells of a grid.
import type { Parameter, SweepRun } from "./runs";

/** The cells of the grid, row by row. Each cell stands for one or more runs. */
export interface Layout {
  cells: SweepRun[][];
  /** Without axes, the cells follow each other like words. */
  axes?: { x: Parameter; y: Parameter };
}

const longestAxis = 60;
const mostCells = 1000;

/** Lays runs out by two parameters, or else in the order of their numbers. x and y are the names that the user has chosen. */
export function layoutOf(runs: SweepRun[], parameters: Parameter[], xName: string, yName: string): Layout {
  const usable = axesOf(parameters);
  const x = usable.find(({ name }) => name === xName) ?? usable.find(({ name }) => name !== yName) ?? usable[0];
  const y = usable.find((other) => other !== x && other.name === yName) ?? usable.find((other) => other !== x);
  if (!y) {
    const size = Math.ceil(runs.length / mostCells);
    return { cells: Array.from({ length: Math.ceil(runs.length / size) }, (_, at) => runs.slice(at * size, (at + 1) * size)) };
  }
  const cells = Array.from({ length: x.values.length * y.values.length }, (): SweepRun[] => []);
  for (const run of runs) cells[y.values.indexOf(run.values[y.name]) * x.values.length + x.values.indexOf(run.values[x.name])]?.push(run);
  return { cells, axes: { x, y } };
}

/** Returns the parameters that can be an axis of the grid. */
export const axesOf = (parameters: Parameter[]) => parameters.filter(({ values }) => values.length > 1 && values.length <= longestAxis);
