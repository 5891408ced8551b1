// The node names and GPU numbers to the left of the timeline's lanes. Each lane is one GPU.
// In a large cluster, clicking a node's name expands its lanes or folds them into thin lines.
import { hourly } from "../../format";
import { href } from "../../router";
import { activeRuns, type ChartNode } from "./blocks";
import type { Layout, Row } from "./layout";
import { hardwareOf } from "./words";

export function Names({ layout, onToggle }: { layout: Layout; onToggle: (node: ChartNode) => void }) {
  return (
    <ul class={layout.isFoldable ? "names foldable" : "names"} aria-label="Nodes">
      {layout.rows.map((row) => (
        <li key={row.node.id} style={{ top: `${row.top}px` }}>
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

interface FoldProps {
  row: Row;
  isNarrow: boolean;
  onToggle: (node: ChartNode) => void;
}

/** A node's name as a button that folds or expands its lanes. */
function Fold({ row: { node, isFolded }, isNarrow, onToggle }: FoldProps) {
  return (
    <button
      type="button"
      class="fold"
      aria-expanded={!isFolded}
      title={`${node.name}, ${hardwareOf(node)}`}
      onClick={() => onToggle(node)}
    >
      <b>{node.name}</b>
      {node.free > 0 && (
        <small class="good">
          {node.free}
          <span class={isNarrow ? "hidden-text" : undefined}> free</span>
        </small>
      )}
    </button>
  );
}

const lineHeight = 17;

function NodeName({ row: { node, top, bottom }, isNarrow }: { row: Row; isNarrow: boolean }) {
  const [rate, ...otherRates] = new Set(node.lanes.map((lane) => lane.rate_micro_usd_per_hour));
  const hasSingleRate = !!rate && otherRates.length === 0;

  // The taller the row, the more details fit next to it.
  const lines = (bottom - top) / lineHeight;
  const showsRate = !isNarrow && lines >= 4 && hasSingleRate;
  const showsAvailability = isNarrow || lines >= 3;
  const availability = node.isRemoved ? "removed" : `${node.free || "none"} free`;

  return (
    <div class="node-name">
      {node.isRemoved ? (
        <b title={node.name}>{node.name}</b>
      ) : (
        <a href={href(`nodes/${node.id}`)} title={node.name}>
          <b>{node.name}</b>
        </a>
      )}
      <small title={hardwareOf(node)}>{hardwareOf(node)}</small>
      {showsRate && <small title="Price per GPU">{hourly(rate)}</small>}
      {showsAvailability && <small class={node.free ? "good" : undefined}>{availability}</small>}
    </div>
  );
}

/** Labels each lane with its GPU's index. If hasLoad is set, GPUs that are in use also show their utilization. */
function LaneNames({ row: { node, laneHeight, pitch }, hasLoad }: { row: Row; hasLoad: boolean }) {
  const gpusInUse = new Set(activeRuns([node]).flatMap(({ gpus }) => gpus));
  return (
    <>
      {node.lanes.map(({ index, load_now: load }, at) => (
        <span
          key={index}
          class="lane-name"
          aria-hidden="true"
          style={{ top: `${at * pitch}px`, lineHeight: `${laneHeight}px` }}
        >
          <span>{index}</span>
          {hasLoad && gpusInUse.has(index) && load !== undefined && <span>{load}%</span>}
        </span>
      ))}
    </>
  );
}
