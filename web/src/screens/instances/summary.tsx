// The sentences at the top of the lists: what runs, and what the user should know about the user's own work.
import { NotifyMe } from "../../components/notify";
import { statusOf } from "../../components/status";
import { count, hourly, when } from "../../format";
import { now } from "../../live";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { instanceHref } from "../../router";
import { type Activity, idleSinceOf } from "./activity";
import { rateOf } from "./cells";
import { type Count, sumOf } from "./rows";

const withStatus = (all: Instance[], status: string) => all.filter((instance) => statusOf(instance) === status);

/** Returns a title such as "3 jobs run in vision, 2 wait". */
export function titleOf(counts: Count[], noun: string, workspace: string | undefined): string {
  const place = workspace ? ` in ${workspace}` : "";
  if (counts.length === 0) return `No ${noun}s${place} yet`;
  const parts = ["RUNNING", "PENDING", "SLEEPING"]
    .filter((status) => sumOf(counts, status) > 0)
    .map((status, at) => {
      const [number, word] = [sumOf(counts, status), status.toLowerCase()];
      return at === 0 ? `${count(number, noun)} ${word}${place}` : `${number} ${word}`;
    });
  return parts.join(", ") || `No running ${noun}s${place}`;
}

const Name = ({ of }: { of: Instance }) => (
  <a href={instanceHref(of)}>
    <b>{of.name}</b>
  </a>
);

const dayMs = 86_400_000;

export function OwnWork({ all, noun, activity }: { all: Instance[]; noun: string; activity: Activity }) {
  const own = all.filter(({ owner }) => isMe(owner));
  const running = withStatus(own, "RUNNING");
  const rate = running.reduce((sum, instance) => sum + rateOf(instance), 0);
  const idleSince = (instance: Instance) => idleSinceOf(instance, activity);
  const startOf = ({ id }: Instance) => activity.starts.value?.get(id);
  const idle = running.find(idleSince);
  // "z" sorts an unknown start after all times.
  const [next] = withStatus(own, "PENDING").sort((a, b) => (startOf(a) ?? "z").localeCompare(startOf(b) ?? "z"));
  const failed = withStatus(own, "FAILED").find(({ since }) => now.value - Date.parse(since ?? "") < dayMs);
  const price = rate > 0 && (
    <>
      {" "}
      at <b>{hourly(rate)}</b>
    </>
  );
  return (
    <>
      {running.length === 0 && !next && `You have no running ${noun}s. `}
      {running.length === 1 && (
        <>
          Your {noun} <Name of={running[0]} /> is running{price}.{" "}
        </>
      )}
      {running.length > 1 && (
        <>
          You have <b>{running.length}</b> {noun}s running{price}.{" "}
        </>
      )}
      {idle && (
        <>
          <Name of={idle} /> has been idle since <b>{when(idleSince(idle))}</b>.{" "}
        </>
      )}
      {next &&
        (startOf(next) ? (
          <>
            Your {noun} <Name of={next} /> should start around <b>{when(startOf(next))}</b>.{" "}
          </>
        ) : (
          <>
            Your {noun} <Name of={next} /> is pending.{" "}
          </>
        ))}
      {failed && (
        <>
          <Name of={failed} /> failed at {when(failed.since)}.{" "}
        </>
      )}
      {(next || (noun === "job" && running.length > 0)) && (
        <NotifyMe text={noun === "job" ? "Notify me when my jobs finish" : "Notify me when it starts"} />
      )}
    </>
  );
}
