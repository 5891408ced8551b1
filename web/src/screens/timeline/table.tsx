// The timeline as a table, for screen readers and for anyone who wants exact times. Each row describes a block, which
// the chart would draw as a rectangle: a run, a queued run, a reservation, an outage or free time.
import { useSignal } from "@preact/signals";
import { when } from "../../format";
import { query } from "../../router";
import type { Block, ChartNode } from "./blocks";
import { type Coloring, isChosen } from "./coloring";
import { faultHref } from "./faults";
import { contains, overlaps, type Span } from "./span";
import { blockHref, describe } from "./words";

const pageSize = 200;

/** Returns the object that a block represents. A run on non-adjacent GPUs, for example, has several blocks. */
function sourceOf(block: Block) {
  switch (block.kind) {
    case "run":
      return block.run;
    case "expected":
      return block.entry;
    case "outage":
      return block.outage;
    case "reserved":
      return block.reservation;
    case "free":
      return block;
  }
}

/** Orders blocks for the table: current ones by node and GPU, then future ones, then past ones, latest first. */
function inTableOrder(blocks: Block[], nodes: ChartNode[], now: number): Block[] {
  const current = blocks.filter((block) => contains(block, now));
  const future = blocks.filter((block) => block.from > now);
  const past = blocks.filter((block) => block.from <= now && block.to <= now);

  current.sort((a, b) => nodes.indexOf(a.node) - nodes.indexOf(b.node) || a.first - b.first);
  future.sort((a, b) => a.from - b.from);
  past.sort((a, b) => b.to - a.to);
  return [...current, ...future, ...past];
}

interface Props {
  nodes: ChartNode[];
  coloring: Coloring;
  span: Span;
  now: number;
  onChoose: (block: Block) => void;
}

export function BlockTable({ nodes, span, now, coloring, onChoose }: Props) {
  const rowLimit = useSignal(pageSize);
  const only = query("only"); // the person or project to filter by, if any
  const blocks = nodes
    .flatMap(({ blocks }) => blocks)
    .filter((block) => overlaps(block, span) && isChosen(block, only, coloring));

  // Blocks that represent the same object, such as the parts of one run, share a row.
  const bySource = new Map(inTableOrder(blocks, nodes, now).map((block) => [sourceOf(block), block]));
  const rows = [...bySource.values()];

  const nameCell = (block: Block, text: string) => {
    const url = block.kind === "outage" ? faultHref(block.node, block.outage) : blockHref(block);
    if (url) {
      return (
        <a href={url}>
          <b>{text}</b>
        </a>
      );
    }

    if (block.kind === "reserved") {
      return (
        <button type="button" class="quiet" onClick={() => onChoose(block)}>
          {text}
        </button>
      );
    }

    return text;
  };

  return (
    <div class="scroll block-table" tabIndex={0} role="group" aria-label="GPU timeline">
      <table>
        <caption class="soft small">
          From {when(span.from, now)} to {when(span.to, now)}
          {rows.length === 0 && " (no runs)"}
        </caption>
        <thead>
          <tr>
            <th>Name</th>
            <th>User</th>
            <th>GPUs</th>
            <th>Time</th>
            <th class="right">Cost</th>
            <th>Notes</th>
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, rowLimit.value).map((block) => {
            const about = describe(block, now);
            return (
              <tr key={block.key}>
                <td>{nameCell(block, about.name)}</td>
                <td>{about.user}</td>
                <td>{about.place}</td>
                <td>{about.time}</td>
                <td class="right">{about.cost}</td>
                <td class="text soft">{about.notes.join(". ")}</td>
              </tr>
            );
          })}
        </tbody>
      </table>
      {rows.length > rowLimit.value && (
        <button type="button" class="small" onClick={() => (rowLimit.value += pageSize)}>
          Show more ({rows.length} total)
        </button>
      )}
    </div>
  );
}
