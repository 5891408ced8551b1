// What a host has, and what is free.
import { Fragment } from "preact";
import { Meter } from "../../components/small-charts";
import { cores, partOf, size } from "../../format";
import type { Node } from "../../model";

const mib = 1024 * 1024;

/** The parts of a host's cores, memory and disk that runs have reserved. */
export function Capacity({ node }: { node: Node }) {
  const { facts, free } = node;
  const rows: [string, number | undefined, number | undefined, (value: number | undefined) => string][] = [
    ["CPUs", free.cpu_milli, facts.cpu_milli, cores],
    ["Memory", free.memory_mib, facts.memory_mib, size],
    ["Disk", free.storage_mib, facts.storage_mib, size],
  ];
  return (
    <dl class="facts capacity">
      {rows.map(([title, left, total, format]) => (
        <Fragment key={title}>
          <dt>{title}</dt>
          <dd>
            <Meter fraction={total ? 1 - (left ?? 0) / total : undefined}>
              {format === size && total ? partOf((left ?? 0) * mib, total * mib) : `${format(left)} of ${format(total)}`} free
            </Meter>
          </dd>
        </Fragment>
      ))}
    </dl>
  );
}
