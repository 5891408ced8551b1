// The row above the lanes: which time, which hosts, whose runs, and what the patterns mean.
import type { ComponentChildren } from "preact";
import { Avatar } from "../../components/badges";
import { Segments } from "../../components/controls";
import { count } from "../../format";
import { isMe } from "../../people";
import { query, setQuery } from "../../router";
import { session } from "../../session";
import { type Host, ownerOf } from "./blocks";
import type { Colouring } from "./colouring";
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
  hosts: Host[];
  isFoldable: boolean;
  colouring: Colouring;
  /** Buttons at the right end. */
  children: ComponentChildren;
}

export function Tools({ range, setRange, now, hosts, isFoldable, colouring, children }: Props) {
  const isTable = query("view") === "table";
  const step = (label: string, path: string, next: Range) => (
    <button type="button" aria-label={label} title={label} onClick={() => setRange(next)}>
      <svg viewBox="0 0 12 12" aria-hidden="true">
        <path d={path} />
      </svg>
    </button>
  );
  return (
    <div class="tools">
      <Segments<number>
        label="Time range"
        options={presets}
        value={range.from === undefined ? range.length : 0}
        onChange={(length) => setRange({ length })}
      />
      <div class="time-steps" role="group" aria-label="Pan and zoom">
        {step("Earlier", "M7.5 2.5L4 6l3.5 3.5", moved(range, -range.length / 2, now))}
        {step("Zoom out (-)", "M2.5 6h7", zoomed(range, 1))}
        {step("Zoom in (+)", "M2.5 6h7M6 2.5v7", zoomed(range, -1))}
        {step("Later", "M4.5 2.5L8 6 4.5 9.5", moved(range, range.length / 2, now))}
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
            ["", `All ${count(hosts.length, "node")}`],
            ["free", "With free GPUs"],
          ]}
          value={query("nodes")}
          onChange={(value) => setQuery({ nodes: value })}
        />
      )}
      <OwnerFilter hosts={hosts} span={spanOf(range, now)} colouring={colouring} />
      <div class="end hide">
        {!isTable && !isFoldable && hosts.some(({ blocks }) => blocks.some(({ kind }) => kind !== "free")) && <Legend />}
        {children}
      </div>
    </div>
  );
}

/** The people, or the projects, with runs in the span. A click lets the runs of all others fade. */
function OwnerFilter({ hosts, span, colouring: { isByProject, keyOf, colourOf } }: { hosts: Host[]; span: Span; colouring: Colouring }) {
  const only = query("only");
  const keys = new Set([only]);
  for (const block of hosts.flatMap(({ blocks }) => blocks)) {
    if (!overlaps(block, span)) continue;
    keys.add(keyOf(block));
    if (isMe(ownerOf(block))) keys.add(ownerOf(block));
  }
  keys.delete("");
  if (keys.size < 2 && !only) return null;
  const user = session.value?.user;
  return (
    <div class="crew" role="group" aria-label={isByProject ? "Filter by project" : "Filter by user"}>
      {[...keys]
        .sort((a, b) => Number(b === user) - Number(a === user) || a.localeCompare(b))
        .map((key) => (
          <button
            key={key}
            type="button"
            aria-pressed={key === only}
            aria-label={key}
            onClick={() => setQuery({ only: key === only ? "" : key })}
          >
            {isByProject && key !== user ? (
              <span class="project">
                <i style={{ background: colourOf(key) }} />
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
