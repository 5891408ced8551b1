// The toolbar above the timeline: controls for the time range, filters for nodes and owners, and the legend.
import type { ComponentChildren } from "preact";
import { Avatar } from "../../components/badges";
import { Segments } from "../../components/controls";
import { count } from "../../format";
import { isMe } from "../../people";
import { query, setQuery } from "../../router";
import { session } from "../../session";
import { type ChartNode, ownerOf } from "./blocks";
import type { Coloring } from "./coloring";
import { day, hour, moved, overlaps, type Range, type Span, spanOf, zoomed } from "./span";

const presets = [
  [12 * hour, "12h"],
  [2 * day, "2d"],
  [7 * day, "7d"],
  [30 * day, "30d"],
] as const;

interface Props {
  range: Range;
  setRange: (range: Range) => void;
  now: number;
  nodes: ChartNode[];
  /** Whether the cluster is so large that nodes can be collapsed. If so, a node filter replaces the legend. */
  isFoldable: boolean;
  coloring: Coloring;
  /** The buttons at the right end of the toolbar. */
  children: ComponentChildren;
}

export function Tools({ range, setRange, now, nodes, isFoldable, coloring, children }: Props) {
  const isTable = query("view") === "table";
  const isEmpty = nodes.every(({ blocks }) => blocks.every(({ kind }) => kind === "free"));
  const showsLegend = !isTable && !isFoldable && !isEmpty;

  // The presets all move with the clock, so none is selected if the range has a fixed start.
  const selectedPreset = range.from === undefined ? range.length : 0;

  const rangeButton = (label: string, iconPath: string, next: Range) => (
    <button type="button" aria-label={label} title={label} onClick={() => setRange(next)}>
      <svg viewBox="0 0 12 12" aria-hidden="true">
        <path d={iconPath} />
      </svg>
    </button>
  );

  return (
    <div class="tools">
      <Segments<number>
        label="Time range"
        options={presets}
        value={selectedPreset}
        onChange={(length) => setRange({ length })}
      />
      <div class="time-steps" role="group" aria-label="Pan and zoom">
        {rangeButton("Earlier", "M7.5 2.5L4 6l3.5 3.5", moved(range, -range.length / 2, now))}
        {rangeButton("Zoom out (-)", "M2.5 6h7", zoomed(range, 1))}
        {rangeButton("Zoom in (+)", "M2.5 6h7M6 2.5v7", zoomed(range, -1))}
        {rangeButton("Later", "M4.5 2.5L8 6 4.5 9.5", moved(range, range.length / 2, now))}
      </div>
      {range.from !== undefined && (
        <button type="button" class="link small" onClick={() => setRange({ length: range.length })}>
          Jump to now
        </button>
      )}
      {isFoldable && (
        <Segments
          label="Filter nodes"
          options={[
            ["", `All ${count(nodes.length, "node")}`],
            ["free", "With free GPUs"],
          ]}
          value={query("nodes")}
          onChange={(value) => setQuery({ nodes: value })}
        />
      )}
      <OwnerFilter nodes={nodes} span={spanOf(range, now)} coloring={coloring} />
      <div class="end hide">
        {showsLegend && <Legend />}
        {children}
      </div>
    </div>
  );
}

interface OwnerFilterProps {
  nodes: ChartNode[];
  span: Span;
  coloring: Coloring;
}

/** Shows a button for each person or project with runs in the span. Clicking one fades out all the other runs. */
function OwnerFilter({ nodes, span, coloring: { isByProject, keyOf, colorOf } }: OwnerFilterProps) {
  const only = query("only"); // the selected person or project, if any

  // There is one button for each key, which names a person or a project. The selected key always has a button. The
  // current user has one if they own a block in the span, even when the other buttons are for projects.
  const keys = new Set([only]);
  for (const block of nodes.flatMap(({ blocks }) => blocks)) {
    if (!overlaps(block, span)) continue;

    keys.add(keyOf(block));
    if (isMe(ownerOf(block))) keys.add(ownerOf(block));
  }
  keys.delete("");
  if (keys.size < 2 && !only) return null;

  const user = session.value?.user;
  const userFirst = (a: string, b: string) => {
    if (a === user) return -1;
    if (b === user) return 1;
    return a.localeCompare(b);
  };

  return (
    <div class="crew" role="group" aria-label={isByProject ? "Filter by project" : "Filter by user"}>
      {[...keys].sort(userFirst).map((key) => (
        <button
          key={key}
          type="button"
          aria-pressed={key === only}
          aria-label={key}
          onClick={() => setQuery({ only: key === only ? "" : key })}
        >
          {isByProject && key !== user ? (
            <span class="project">
              <i style={{ background: colorOf(key) }} />
              {key}
            </span>
          ) : (
            <Avatar user={key} />
          )}
        </button>
      ))}
    </div>
  );
}

const Legend = () => (
  <div class="key" aria-hidden="true">
    {["load", "idle", "expected", "reserved"].map((kind) => (
      <span key={kind}>
        <i class={`swatch ${kind}`} />
        {kind === "load" ? "utilization" : kind}
      </span>
    ))}
  </div>
);
