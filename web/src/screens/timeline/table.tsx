// The blocks of the picture as a table, for screen readers and for exact times.
import { useSignal } from "@preact/signals";
import { when } from "../../format";
import { query } from "../../router";
import type { Block, Host } from "./blocks";
import { type Colouring, isChosen } from "./colouring";
import { faultHref } from "./faults";
import { contains, overlaps, type Span } from "./span";
import { blockHref, describe } from "./words";

const pageSize = 200;

/** Returns what a block stands for. Lanes that aren't neighbours split one thing into several blocks. */
function sourceOf(block: Block) {
  if (block.kind === "run") return block.run;
  if (block.kind === "expected") return block.entry;
  if (block.kind === "outage") return block.outage;
  return block.kind === "reserved" ? block.reservation : block;
}

export function BlockTable({
  hosts,
  span,
  now,
  colouring,
  onChoose,
}: {
  hosts: Host[];
  colouring: Colouring;
  span: Span;
  now: number;
  onChoose: (block: Block) => void;
}) {
  const most = useSignal(pageSize);
  const only = query("only");
  const blocks = hosts.flatMap(({ blocks }) => blocks).filter((block) => overlaps(block, span) && isChosen(block, only, colouring));
  // First the present in the order of the lanes, then the future, then the past from the latest run on.
  const era = (block: Block) => (contains(block, now) ? 0 : block.from > now ? 1 : 2);
  const order = (a: Block, b: Block) =>
    era(a) - era(b) || [hosts.indexOf(a.host) - hosts.indexOf(b.host) || a.first - b.first, a.from - b.from, b.to - a.to][era(a)];
  const rows = [...new Map(blocks.sort(order).map((block) => [sourceOf(block), block])).values()];
  const name = (block: Block, text: string) => {
    const address = block.kind === "outage" ? faultHref(block.host, block.outage) : blockHref(block);
    if (address)
      return (
        <a href={address}>
          <b>{text}</b>
        </a>
      );
    return block.kind === "reserved" ? (
      <button type="button" class="quiet" onClick={() => onChoose(block)}>
        {text}
      </button>
    ) : (
      text
    );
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
          {rows.slice(0, most.value).map((block) => {
            const about = describe(block, now);
            return (
              <tr key={block.key}>
                <td>{name(block, about.name)}</td>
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
      {rows.length > most.value && (
        <button type="button" class="small" onClick={() => (most.value += pageSize)}>
          Show more ({rows.length} total)
        </button>
      )}
    </div>
  );
}
