// Shows a sweep's runs as a grid, where a darker cell means a better result. A sweep has one run for each combination
// of parameter values. The result is the run's value for the goal, which is the metric that the runs are ranked by.
//
// If the sweep has two or more parameters, two of them become the axes. Otherwise the cells fill the rows in order,
// and if there aren't too many, each has a caption with its parameter value or task number. Cells that are too small
// for text show only their color.
import { computed, useSignal } from "@preact/signals";
import { Fragment } from "preact";
import { useMemo, useRef } from "preact/hooks";
import { count } from "../../format";
import { instanceHref, setQuery } from "../../router";
import { useWidth } from "../job/chart";
import { formatMetric, formatNumber, hasDiverged, titleOf } from "../job/metrics";
import { axesOf, type Layout } from "./layout";
import { byMerit, type SweepRun, usualTimeOf } from "./runs";
import { describe, pointsAt, type SweepView } from "./view";

/** Sizes in pixels. */
const sizes = {
  /** The size of the smallest cell that fits a number. */
  textWidth: 46,
  textHeight: 22,
  /** The width of the narrowest cell that fits a caption. */
  captionWidth: 64,
  /** The height of a row label, and the approximate width of one of its characters. */
  labelHeight: 16,
  labelCharWidth: 7,
  /** A cell that exceeds both of these uses a larger font. */
  largeCellWidth: 100,
  largeCellHeight: 64,
  /** The height that the whole grid aims for. */
  gridHeight: 240,
  /** The grid's width until it has been measured. */
  initialWidth: 540,
  gap: 3,
};

const maxCellsWithCaptions = 40;
const maxRowsWithText = 16;

export function Grid({ view, layout }: { view: SweepView; layout: Layout }) {
  const { cells, axes } = layout;
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box) || sizes.initialWidth;
  const focusedIndex = useSignal(0);

  const { labelWidth, columns, cellWidth, height, hasCaptions, hasText } = measureGrid(layout, width);

  // When the cells are small, only every nth column and row is labeled.
  const labelStride = {
    x: Math.ceil(sizes.textWidth / (cellWidth + sizes.gap + 2)),
    y: Math.ceil(sizes.labelHeight / (height + sizes.gap)),
  };
  const rowLabel = (row: number) => (row % labelStride.y === 0 ? axes!.y.values[row] : "");
  const columnLabels = axes?.x.values.map((text, at) => {
    if (at % labelStride.x !== 0) return null;
    return <Label key={at} class="x" text={text} columns={Math.min(labelStride.x, columns - at)} />;
  });

  // The whole grid is a single tab stop, and the arrow keys move the focus within it.
  const moveFocus = (event: KeyboardEvent) => {
    const distance = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key];
    if (!distance || event.altKey || event.metaKey) return;
    event.preventDefault();

    const links = [...box.current!.querySelectorAll("a")];
    const next = links.indexOf(event.target as HTMLAnchorElement) + distance;
    if (!links[next]) return;

    links[next].focus();
    focusedIndex.value = next;
  };

  const progressOf = progressEstimator(view.runs);
  const labelColumn = axes ? `${labelWidth}px ` : "";
  const hasLargeCells = height > sizes.largeCellHeight && cellWidth > sizes.largeCellWidth;
  const style = {
    gridTemplateColumns: `${labelColumn}repeat(${columns}, minmax(0, 1fr))`,
    "--height": `${height}px`,
    fontSize: hasLargeCells ? "16px" : undefined,
  };

  return (
    <div
      ref={box}
      class={hasText ? "sweep-grid fades" : "sweep-grid fades dense"}
      style={style}
      role="group"
      aria-label="Tasks. Use the arrow keys to navigate."
      onKeyDown={moveFocus}
    >
      {cells.map((runs, at) => (
        <Fragment key={at}>
          {axes && at % columns === 0 && <Label class="y" text={rowLabel(at / columns)} />}
          {runs.length ? (
            <Cell
              view={view}
              runs={runs}
              hasText={hasText}
              hasCaption={hasCaptions}
              isTabStop={at === Math.min(focusedIndex.value, cells.length - 1)}
              progressOf={progressOf}
            />
          ) : (
            <span />
          )}
        </Fragment>
      ))}
      {/* The column labels form the last row, which starts with an empty corner below the row labels. */}
      {axes && <span />}
      {columnLabels}
    </div>
  );
}

/** Sizes the cells for a grid of the given width, and decides whether they show captions and text. */
function measureGrid(layout: Layout, gridWidth: number) {
  const { cells, axes } = layout;
  const labelWidth = axes ? rowLabelWidth(axes.y.values, gridWidth) : 0;
  const hasCaptions = !axes && cells.length <= maxCellsWithCaptions;
  const columns = columnCount(layout, gridWidth, hasCaptions);
  const rows = Math.ceil(cells.length / columns);
  const cellWidth = (gridWidth - labelWidth) / columns - sizes.gap;

  // With axes, cells show text if it fits. Without axes, only cells with captions do, and those are made large enough.
  const fitsText = cellWidth >= sizes.textWidth - 4 && rows <= maxRowsWithText; // allow for 4 pixels of slack
  const hasText = axes ? fitsText : hasCaptions;

  const height = cellHeight(rows, gridWidth, { hasCaptions, hasText });
  return { labelWidth, columns, cellWidth, height, hasCaptions, hasText };
}

/** Returns the width needed for the longest row label, up to a fifth of the grid. */
function rowLabelWidth(labels: string[], gridWidth: number): number {
  const padding = 14;
  const longest = Math.max(...labels.map(({ length }) => length));
  return Math.min(gridWidth / 5, padding + sizes.labelCharWidth * longest);
}

function columnCount({ cells, axes }: Layout, gridWidth: number, hasCaptions: boolean): number {
  if (axes) return axes.x.values.length;

  // Without captions, fill the grid with roughly square cells.
  if (!hasCaptions) return Math.ceil(Math.sqrt((cells.length * gridWidth) / sizes.gridHeight));

  // Aim for twice as many columns as rows, and then spread the cells evenly over the rows.
  const preferred = Math.max(3, Math.ceil(Math.sqrt(2 * cells.length)));
  const maxPerRow = Math.min(Math.floor(gridWidth / sizes.captionWidth), preferred);
  const rows = Math.ceil(cells.length / maxPerRow);
  return Math.ceil(cells.length / rows);
}

/** Limits on a cell's height in pixels, by what the cell shows. */
const heightLimits = { minWithCaption: 48, maxWithText: 40, minColorOnly: 5, maxColorOnly: 24 };

/** In a grid with at most this many rows, cells with text may be taller than heightLimits.maxWithText. */
const maxTallRows = 4;

/** Divides the grid's height among its rows, within limits that depend on what the cells show. */
function cellHeight(rows: number, gridWidth: number, content: { hasCaptions: boolean; hasText: boolean }): number {
  const { minWithCaption, maxWithText, minColorOnly, maxColorOnly } = heightLimits;
  const available = Math.floor(sizes.gridHeight / rows) - sizes.gap;
  if (!content.hasText && !content.hasCaptions) return Math.max(minColorOnly, Math.min(maxColorOnly, available));

  // Tall cells are limited to a fraction of the grid's width, so that they shrink on narrow screens.
  if (content.hasCaptions) return Math.max(minWithCaption, Math.min(gridWidth / 6, available));

  const maxHeight = rows <= maxTallRows ? gridWidth / 7 : maxWithText;
  return Math.min(maxHeight, Math.max(sizes.textHeight, available));
}

/** A row or column label. A column label may span several columns. */
function Label({ text, class: className, columns = 1 }: { text: string; class: string; columns?: number }) {
  const style = columns > 1 ? { gridColumn: `span ${columns}`, textAlign: "left" } : undefined;
  return (
    <span class={className} title={text} style={style}>
      {text}
    </span>
  );
}

/** Returns a function that estimates a run's progress, from 0 to 1, by comparing it with the runs that succeeded. */
function progressEstimator(runs: SweepRun[]): (run: SweepRun) => number | undefined {
  const succeeded = runs.filter(({ kind }) => kind === "done");
  const lastStep = succeeded.reduce((last, { curve }) => Math.max(last, curve?.steps.at(-1) ?? 0), 0);
  const usualTime = usualTimeOf(runs);

  return ({ curve, time = 0 }) => {
    // Compare steps if the runs report them, and otherwise elapsed time.
    if (curve && lastStep) return curve.steps.at(-1)! / lastStep;
    return usualTime ? time / usualTime : undefined;
  };
}

interface CellProps {
  view: SweepView;
  /** The cell shows the best of these runs. */
  runs: SweepRun[];
  hasText: boolean;
  hasCaption: boolean;
  isTabStop: boolean;
  progressOf: (run: SweepRun) => number | undefined;
}

/** Returns the text in a run's cell: its value for the goal metric, or its status if it failed or has no value. */
function cellText(run: SweepRun, goal: string): string {
  const metric = run.metrics.get(goal);
  if (hasDiverged(metric)) return `✕ ${metric!.text!.replace("Infinity", "∞")}`;
  if (run.kind !== "failed" && run.value !== undefined) return formatNumber(run.value);

  const statuses = {
    waiting: run.state.toLowerCase(),
    done: "✓ succeeded",
    failed: "✕ failed",
    stopped: "canceled",
    running: "running",
    idle: "running",
    sleeping: "stopped",
  };
  return statuses[run.kind];
}

/** A running task's progress bar stops short of full, since its progress is only an estimate. */
const maxProgressPercent = 97;

/** One cell of the grid, which links to the best of its runs. A finished run is shaded by its rank (its merit). */
function Cell({ view, runs, hasText, hasCaption, isTabStop, progressOf }: CellProps) {
  // With a computed signal, moving the pointer rerenders only the cells that gain or lose the highlight.
  const pointedHere = useMemo(() => computed(() => runs.some(({ id }) => id === view.pointed.value)), [runs]);
  const isPointed = pointedHere.value;

  const run = runs.toSorted(byMerit)[0]; // the best one
  const metric = run.metrics.get(view.goal.name);
  const kind = hasDiverged(metric) ? "failed" : run.kind;
  const isShaded = run.merit !== undefined && kind !== "running" && kind !== "failed";
  const progress = kind === "running" ? progressOf(run) : undefined;

  const label = [
    describe(run, view.parameters),
    run.state.toLowerCase(),
    metric && `${titleOf(metric.name)} ${formatMetric(metric)}`,
    runs.length > 1 && `best of ${count(runs.length, "task")}`,
  ]
    .filter(Boolean)
    .join("; ");
  const caption = view.parameters.length === 1 ? run.values[view.parameters[0].name] : run.number;

  const classes = [
    "cell",
    kind,
    isShaded && "shaded",
    progress !== undefined && "measured",
    run === view.best && "best",
    isPointed && "on",
  ];
  const style = {
    "--merit": (run.merit ?? 0) ** 1.6, // the exponent spreads out the shades of the best runs
    "--progress": `${Math.min(maxProgressPercent, 100 * (progress ?? 0))}%`,
  };

  return (
    <a
      href={instanceHref(run.task)}
      class={classes.filter(Boolean).join(" ")}
      style={style}
      title={label}
      tabIndex={isTabStop ? 0 : -1}
      {...pointsAt(view.pointed, run.id)}
    >
      {hasCaption && <small>{caption}</small>}
      {hasText && <span>{cellText(run, view.goal.name)}</span>}
      <span class="hidden-text">{label}</span>
    </a>
  );
}

/** Names the grid's axes. If more than two parameters could be an axis, the user can choose among them. */
export function Axes({ view: { parameters }, layout: { cells, axes } }: { view: SweepView; layout: Layout }) {
  const runsPerCell = cells[0]?.length;
  const groupingNote = runsPerCell > 1 ? ` (best of ${runsPerCell} per cell)` : "";
  if (!axes) {
    const order = parameters.length === 1 ? `by ${titleOf(parameters[0].name)}` : "by task number";
    return <>{order + groupingNote}</>;
  }

  const choices = axesOf(parameters);

  // Renders the name of the parameter on axis, as a dropdown if there are others to choose from.
  // other is the opposite axis.
  const axisName = (axis: "x" | "y", other: "x" | "y", label: string) => {
    if (choices.length === 2) return titleOf(axes[axis].name);

    // Choosing the parameter that's already on the other axis swaps the two.
    const select = (name: string) => {
      const otherName = name === axes[other].name ? axes[axis].name : axes[other].name;
      setQuery({ [axis]: name, [other]: otherName });
    };

    return (
      <select
        class="bare"
        aria-label={label}
        value={axes[axis].name}
        onChange={(event) => select(event.currentTarget.value)}
      >
        {choices.map(({ name }) => (
          <option key={name} value={name}>
            {titleOf(name)}
          </option>
        ))}
      </select>
    );
  };

  return (
    <>
      columns: {axisName("x", "y", "Column parameter")}, rows: {axisName("y", "x", "Row parameter")}
      {groupingNote}
    </>
  );
}
