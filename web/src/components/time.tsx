import { absolute, relative, span } from "../format";
import { now } from "../live";

/** A time as its distance from now. The exact time is in the tooltip. */
export function Time({ at }: { at: string | undefined }) {
  return (
    <time dateTime={at} title={absolute(at)}>
      {relative(at, Math.max(now.value, Date.now()))}
    </time>
  );
}

/** The time since something has begun, such as "5 min". The exact time is in the tooltip. */
export function Elapsed({ since }: { since: string | undefined }) {
  const start = Date.parse(since ?? "");
  if (!Number.isFinite(start)) return <>–</>;
  return (
    <time dateTime={since} title={`Since ${absolute(since)}`}>
      {span(now.value - start)}
    </time>
  );
}
