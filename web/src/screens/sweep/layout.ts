// Assigns a sweep's runs to the cells of its grid. A sweep has one run for each combination of parameter values.
import type { Parameter, SweepRun } from "./runs";

/** The grid's cells, row by row. A cell holds several runs if they share both axis values, or if cells run short. */
export interface Layout {
  cells: SweepRun[][];
  /** Without axes, the cells wrap from row to row like text. */
  axes?: { x: Parameter; y: Parameter };
}

/** A parameter with more values than this isn't used as an axis. */
const maxAxisValues = 60;
const maxCells = 1000;

/**
 * Lays out the runs with one parameter on each axis, or in task order if fewer than two parameters qualify.
 * xName and yName are the parameters that the user chose, if any.
 */
export function layoutOf(runs: SweepRun[], parameters: Parameter[], xName: string, yName: string): Layout {
  // Use the parameters that the user chose. Otherwise, take the first one that isn't on the other axis.
  const usable = axesOf(parameters);
  const x = usable.find(({ name }) => name === xName) ?? usable.find(({ name }) => name !== yName) ?? usable[0];
  const remaining = usable.filter((parameter) => parameter !== x);
  const y = remaining.find(({ name }) => name === yName) ?? remaining.at(0);
  if (!y) return { cells: cellsInOrder(runs) };

  const cells = Array.from({ length: x.values.length * y.values.length }, (): SweepRun[] => []);
  for (const run of runs) {
    const column = x.values.indexOf(run.values[x.name]);
    const row = y.values.indexOf(run.values[y.name]);
    cells[row * x.values.length + column]?.push(run);
  }
  return { cells, axes: { x, y } };
}

/** Gives each run its own cell, or groups consecutive runs if that would take more than maxCells. */
function cellsInOrder(runs: SweepRun[]): SweepRun[][] {
  const runsPerCell = Math.ceil(runs.length / maxCells);
  const cells: SweepRun[][] = [];
  for (let at = 0; at < runs.length; at += runsPerCell) {
    cells.push(runs.slice(at, at + runsPerCell));
  }
  return cells;
}

/** Returns the parameters that can serve as an axis of the grid. */
export const axesOf = (parameters: Parameter[]) =>
  parameters.filter(({ values }) => values.length > 1 && values.length <= maxAxisValues);
