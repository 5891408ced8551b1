// The names of the hosts and of their GPUs, beside the lanes.
// A lane is the row of one GPU in the timeline. In a large cluster, a click on a name folds the lanes of the host to thin lines.
import { hourly } from "../../format";
import { href } from "../../router";
import { activeRuns, type Host } from "./blocks";
import type { Layout, Row } from "./layout";
import { hardwareOf } from "./words";

export function Names({ layout, onToggle }: { layout: Layout; onToggle: (host: Host) => void }) {
  return (
    <ul class={layout.isFoldable ? "names foldable" : "names"} aria-label="Nodes">
      {layout.rows.map((row) => (
        <li key={row.host.id} style={{ top: `${row.top}px` }}>
          {layout.isFoldable ? (
            <Fold row={row} isNarrow={layout.isNarrow} onToggle={onToggle} />
          ) : (
            <NodeName row={row} isNarrow={layout.isNarrow} />
          )}
          {!row.isFolded && <LaneNames row={row} hasLoad={!layout.isNarrow && !layout.isFoldable} />}
        </li>
      ))}
    </ul>
  );
}

function Fold({ row: { host, isFolded }, isNarrow, onToggle }: { row: Row; isNarrow: boolean; onToggle: (host: Host) => void }) {
  return (
    <button type="button" class="fold" aria-expanded={!isFolded} title={`${host.name}, ${hardwareOf(host)}`} onClick={() => onToggle(host)}>
      <b>{host.name}</b>
      {host.free > 0 && (
        <small class="good">
          {host.free}
          <span class={isNarrow ? "hidden-text" : undefined}> free</span>
        </small>
      )}
    </button>
  );
}

const lineHeight = 17;

function NodeName({ row: { host, top, bottom }, isNarrow }: { row: Row; isNarrow: boolean }) {
  const [rate, ...otherRates] = new Set(host.lanes.map((lane) => lane.rate_micro_usd_per_hour));
  const lines = (bottom - top) / lineHeight;
  return (
    <div class="node-name">
      {host.isRemoved ? (
        <b title={host.name}>{host.name}</b>
      ) : (
        <a href={href(`nodes/${host.id}`)} title={host.name}>
          <b>{host.name}</b>
        </a>
      )}
      <small title={hardwareOf(host)}>{hardwareOf(host)}</small>
      {!isNarrow && lines >= 4 && !!rate && otherRates.length === 0 && <small title="Price per GPU">{hourly(rate)}</small>}
      {(isNarrow || lines >= 3) && (
        <small class={host.free ? "good" : undefined}>{host.isRemoved ? "removed" : `${host.free || "none"} free`}</small>
      )}
    </div>
  );
}

function LaneNames({ row: { host, bar, pitch }, hasLoad }: { row: Row; hasLoad: boolean }) {
  const held = new Set(activeRuns([host]).flatMap(({ gpus }) => gpus));
  return (
    <>
      {host.lanes.map(({ index, load_now: load }, at) => (
        <span key={index} class="lane-name" aria-hidden="true" style={{ top: `${at * pitch}px`, lineHeight: `${bar}px` }}>
          <span>{index}</span>
          {hasLoad && held.has(index) && load !== undefined && <span>{load}%</span>}
        </span>
      ))}
    </>
  );
}
