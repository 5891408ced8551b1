// The headline above each list, which says what's running and how the user's own work is doing.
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

/** Returns a title such as "3 jobs running in vision, 2 pending". */
export function titleOf(counts: Count[], noun: string, workspace: string | undefined): string {
  const place = workspace ? ` in ${workspace}` : "";
  if (counts.length === 0) return `No ${noun}s${place} yet`;

  const parts = ["RUNNING", "PENDING", "SLEEPING"]
    .filter((status) => sumOf(counts, status) > 0)
    .map((status, index) => {
      const number = sumOf(counts, status);
      const word = status.toLowerCase();

      // Only the first part names the noun and the workspace.
      return index === 0 ? `${count(number, noun)} ${word}${place}` : `${number} ${word}`;
    });
  return parts.join(", ") || `No running ${noun}s${place}`;
}

const Name = ({ of }: { of: Instance }) => (
  <a href={instanceHref(of)}>
    <b>{of.name}</b>
  </a>
);

const dayMs = 86_400_000;

/** Summarizes the user's own work: what's running, what's idle, what starts next and what failed in the last day. */
export function OwnWork({ all, noun, activity }: { all: Instance[]; noun: string; activity: Activity }) {
  const own = all.filter(({ owner }) => isMe(owner));
  const running = withStatus(own, "RUNNING");
  const rate = running.reduce((sum, instance) => sum + rateOf(instance), 0);

  const idleSince = (instance: Instance) => idleSinceOf(instance, activity);
  const firstIdle = running.find(idleSince);

  // Start times are ISO 8601 strings, so "z" sorts an unknown start after all of them.
  const startOf = ({ id }: Instance) => activity.starts.value?.get(id);
  const sortKey = (instance: Instance) => startOf(instance) ?? "z";
  const [nextToStart] = withStatus(own, "PENDING").sort((a, b) => sortKey(a).localeCompare(sortKey(b)));

  const isRecent = ({ since }: Instance) => !!since && now.value - Date.parse(since) < dayMs;
  const recentFailure = withStatus(own, "FAILED").find(isRecent);
  const hasRunningJobs = noun === "job" && running.length > 0;

  const price = rate > 0 && (
    <>
      {" "}
      at <b>{hourly(rate)}</b>
    </>
  );

  return (
    <>
      {running.length === 0 && !nextToStart && `You have no running ${noun}s. `}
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
      {firstIdle && (
        <>
          <Name of={firstIdle} /> has been idle since <b>{when(idleSince(firstIdle))}</b>.{" "}
        </>
      )}
      {nextToStart &&
        (startOf(nextToStart) ? (
          <>
            Your {noun} <Name of={nextToStart} /> should start around <b>{when(startOf(nextToStart))}</b>.{" "}
          </>
        ) : (
          <>
            Your {noun} <Name of={nextToStart} /> is pending.{" "}
          </>
        ))}
      {recentFailure && (
        <>
          <Name of={recentFailure} /> failed at {when(recentFailure.since)}.{" "}
        </>
      )}
      {(nextToStart || hasRunningJobs) && (
        <NotifyMe text={noun === "job" ? "Notify me when my jobs finish" : "Notify me when it starts"} />
      )}
    </>
  );
}
