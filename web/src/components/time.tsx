import { absolute, relative, span } from "../format";
import { now } from "../live";

/** A relative time, such as "5m ago". The tooltip shows the exact time. */
export function Time({ at }: { at: string | undefined }) {
  // Reading the signal "now" rerenders the component periodically. It can lag by 10 seconds, so use the later time.
  return (
    <time dateTime={at} title={absolute(at)}>
      {relative(at, Math.max(now.value, Date.now()))}
    </time>
  );
}

/** The time that has passed since something started, such as "5m". The tooltip shows the exact start time. */
export function Elapsed({ since }: { since: string | undefined }) {
  const start = Date.parse(since ?? "");
  if (!Number.isFinite(start)) return <>–</>;

  return (
    <time dateTime={since} title={`Since ${absolute(since)}`}>
      {span(now.value - start)}
    </time>
  );
}
