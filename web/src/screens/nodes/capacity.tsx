// Shows a node's total and free resources.
import { Fragment } from "preact";
import { Meter } from "../../components/small-charts";
import { cores, partOf, size } from "../../format";
import type { Node } from "../../model";

const bytesPerMib = 1024 * 1024;

type Amount = number | undefined;

const describeCpus = (freeMilli: Amount, totalMilli: Amount) => `${cores(freeMilli)} of ${cores(totalMilli)}`;

function describeSize(freeMib: Amount, totalMib: Amount): string {
  if (!totalMib) return `${size(freeMib)} of ${size(totalMib)}`;
  return partOf((freeMib ?? 0) * bytesPerMib, totalMib * bytesPerMib);
}

/** Returns the fraction that isn't free, or undefined if the total is unknown. */
function reservedFraction(free: Amount, total: Amount): number | undefined {
  if (!total) return undefined;
  return 1 - (free ?? 0) / total;
}

/** Shows how much of a node's CPUs, memory and disk is reserved by runs. */
export function Capacity({ node }: { node: Node }) {
  const { facts, free } = node;
  const rows = [
    { title: "CPUs", left: free.cpu_milli, total: facts.cpu_milli, describe: describeCpus },
    { title: "Memory", left: free.memory_mib, total: facts.memory_mib, describe: describeSize },
    { title: "Disk", left: free.storage_mib, total: facts.storage_mib, describe: describeSize },
  ];

  return (
    <dl class="facts capacity">
      {rows.map(({ title, left, total, describe }) => (
        <Fragment key={title}>
          <dt>{title}</dt>
          <dd>
            <Meter fraction={reservedFraction(left, total)}>{describe(left, total)} free</Meter>
          </dd>
        </Fragment>
      ))}
    </dl>
  );
}
