// The runs of a sweep as a grid: the darker a cell, the better its value.
// With two or more parameters, two of them are the axes. Without axes, the cells fill the rows in order, and up to 40 cells get a
// caption. Cells that are too small for a text show only their colour.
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

/** Sizes in pixels: the smallest cell with a number, the height that the grid tries to keep, and the gap between cells. */
const sizes = { width: 46, height: 22, grid: 240, gap: 3 };

export function Grid({ view, layout: { cells, axes } }: { view: SweepView; layout: Layout }) {
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box) || 540;
  const focused = useSignal(0);
  const labelWidth = axes ? Math.min(width / 5, 14 + 7 * Math.max(...axes.y.values.map(({ length }) => length))) : 0;
  const hasCaptions = !axes && cells.length <= 40;
  const perRow = Math.min(Math.floor(width / 64), Math.max(3, Math.ceil(Math.sqrt(2 * cells.length))));
  const columns =
    axes?.x.values.length ??
    (hasCaptions ? Math.ceil(cells.length / Math.ceil(cells.length / perRow)) : Math.ceil(Math.sqrt((cells.length * width) / sizes.grid)));
  const rows = Math.ceil(cells.length / columns);
  const cellWidth = (width - labelWidth) / columns - sizes.gap;
  const fitting = Math.floor(sizes.grid / rows) - sizes.gap;
  const hasText = hasCaptions || (!!axes && cellWidth >= sizes.width - 4 && rows <= 16);
  const height = hasCaptions
    ? Math.max(48, Math.min(width / 6, fitting))
    : hasText
      ? Math.min(rows <= 4 ? width / 7 : 40, Math.max(sizes.height, fitting))
      : Math.max(5, Math.min(24, fitting));
  const every = { x: Math.ceil(sizes.width / (cellWidth + sizes.gap + 2)), y: Math.ceil(16 / (height + sizes.gap)) };
  const progressOf = progressMeter(view.runs);

  // The grid is one stop for the Tab key, and the arrows move inside.
  const move = (event: KeyboardEvent) => {
    const distance = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key];
    if (!distance || event.altKey || event.metaKey) return;
    event.preventDefault();
    const links = [...box.current!.querySelectorAll("a")];
    const next = links.indexOf(event.target as HTMLAnchorElement) + distance;
    links[next]?.focus();
    if (links[next]) focused.value = next;
  };
  const style = {
    gridTemplateColumns: `${axes ? `${labelWidth}px ` : ""}repeat(${columns}, minmax(0, 1fr))`,
    "--height": `${height}px`,
    fontSize: height > 64 && cellWidth > 100 ? "16px" : undefined,
  };
  return (
    <div
      ref={box}
      class={`sweep-grid fades${hasText ? "" : " dense"}`}
      style={style}
      role="group"
      aria-label="Tasks. Use the arrow keys to navigate."
      onKeyDown={move}
    >
      {cells.map((runs, at) => (
        <Fragment key={at}>
          {axes && at % columns === 0 && <Label class="y" text={(at / columns) % every.y ? "" : axes.y.values[at / columns]} />}
          {runs.length ? (
            <Cell
              view={view}
              runs={runs}
              hasText={hasText}
              hasCaption={hasCaptions}
              isTabStop={at === Math.min(focused.value, cells.length - 1)}
              progressOf={progressOf}
            />
          ) : (
            <span />
          )}
        </Fragment>
      ))}
      {axes && <span />}
      {axes?.x.values.map(
        (text, at) => at % every.x === 0 && <Label key={at} class="x" text={text} columns={Math.min(every.x, columns - at)} />,
      )}
    </div>
  );
}

const Label = ({ text, class: name, columns = 1 }: { text: string; class: string; columns?: number }) => (
  <span class={name} title={text} style={columns > 1 ? { gridColumn: `span ${columns}`, textAlign: "left" } : undefined}>
    {text}
  </span>
);

/** Returns a function that says how far a run has come, from 0 to 1, compared with the runs that have succeeded. */
function progressMeter(runs: SweepRun[]): (run: SweepRun) => number | undefined {
  const lastStep = runs.reduce((last, { kind, curve }) => (kind === "done" ? Math.max(last, curve?.steps.at(-1) ?? 0) : last), 0);
  const usualTime = usualTimeOf(runs);
  return ({ curve, time = 0 }) => (curve && lastStep ? curve.steps.at(-1)! / lastStep : usualTime && time / usualTime);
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

function Cell({ view, runs, hasText, hasCaption, isTabStop, progressOf }: CellProps) {
  // Only the cells whose answer changes are drawn again when the pointer moves.
  const isPointed = useMemo(() => computed(() => runs.some(({ id }) => id === view.pointed.value)), [runs]).value;
  const run = runs.toSorted(byMerit)[0];
  const metric = run.metrics.get(view.goal.name);
  const kind = hasDiverged(metric) ? "failed" : run.kind;
  const isShaded = run.merit !== undefined && kind !== "running" && kind !== "failed";
  const words = {
    waiting: run.state.toLowerCase(),
    done: "✓ succeeded",
    failed: "✕ failed",
    stopped: "canceled",
    running: "running",
    idle: "running",
    sleeping: "stopped",
  };
  const text =
    kind === "failed"
      ? hasDiverged(metric)
        ? `✕ ${metric!.text!.replace("Infinity", "∞")}`
        : words.failed
      : run.value === undefined
        ? words[kind]
        : formatNumber(run.value);
  const progress = kind === "running" ? progressOf(run) : undefined;
  const label = [
    describe(run, view.parameters),
    run.state.toLowerCase(),
    metric && `${titleOf(metric.name)} ${formatMetric(metric)}`,
    runs.length > 1 && `best of ${count(runs.length, "task")}`,
  ]
    .filter(Boolean)
    .join("; ");
  return (
    <a
      href={instanceHref(run.task)}
      class={["cell", kind, isShaded && "shaded", progress !== undefined && "measured", run === view.best && "best", isPointed && "on"]
        .filter(Boolean)
        .join(" ")}
      style={{ "--merit": (run.merit ?? 0) ** 1.6, "--progress": `${Math.min(97, 100 * (progress ?? 0))}%` }}
      title={label}
      tabIndex={isTabStop ? 0 : -1}
      {...pointsAt(view.pointed, run.id)}
    >
      {hasCaption && <small>{view.parameters.length === 1 ? run.values[view.parameters[0].name] : run.number}</small>}
      {hasText && <span>{text}</span>}
      <span class="hidden-text">{label}</span>
    </a>
  );
}

/** Says what the columns and the rows are. With more than two parameters, the user chooses. */
export function Axes({ view: { parameters }, layout: { cells, axes } }: { view: SweepView; layout: Layout }) {
  const grouped = cells[0]?.length > 1 ? ` (best of ${cells[0].length} per cell)` : "";
  if (!axes) return <>{(parameters.length === 1 ? `by ${titleOf(parameters[0].name)}` : "by task number") + grouped}</>;
  const choices = axesOf(parameters);
  const choice = (axis: "x" | "y", other: "x" | "y", label: string) =>
    choices.length === 2 ? (
      titleOf(axes[axis].name)
    ) : (
      <select
        class="bare"
        aria-label={label}
        value={axes[axis].name}
        onChange={({ currentTarget: { value } }) =>
          setQuery({ [axis]: value, [other]: value === axes[other].name ? axes[axis].name : axes[other].name })
        }
      >
        {choices.map(({ name }) => (
          <option key={name} value={name}>
            {titleOf(name)}
          </option>
        ))}
      </select>
    );
  return (
    <>
      columns: {choice("x", "y", "Column parameter")}, rows: {choice("y", "x", "Row parameter")}
      {grouped}
    </>
  );
}
