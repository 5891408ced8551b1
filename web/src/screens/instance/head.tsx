// The head of the screen: what the instance is, how the instance is doing and why, and what can be done.
import { withWorkspace } from "../../commands";
import type { ApiError } from "../../api";
import { Copy, Failure, Meter, Time } from "../../components/basics";
import { Connect } from "../../components/connect";
import { filesAfterDeletion, GiveMore, Lifecycle } from "../../components/lifecycle";
import { Fix, isBudget, lentText, Status } from "../../components/status";
import { absolute, cores, span, inLocalTime, percent, size } from "../../format";
import { mayChange, me } from "../../me";
import type { Instance } from "../../model";
import { askForNotifications, canAskForNotifications } from "../../notifications";
import { href } from "../../router";
import { Facts } from "./facts";
import { Queue } from "./queue";

interface HeadProps {
  instance: Instance;
  error: ApiError | undefined;
  onChange: () => void;
}

export function Head({ instance, error, onChange }: HeadProps) {
  const run = instance.latest_run;
  const isGone = error?.code === "not_found";
  return (
    <header class="head">
      <div class="title">
        <h1>{instance.name}</h1>
        <Copy text={instance.id} label="id" />
        {!isGone && (
          <div class="rest">
            {instance.status === "RUNNING" && !me.value?.read_only && <Connect instance={instance} kind="primary" />}
            <Lifecycle instance={instance} onChange={onChange} />
          </div>
        )}
      </div>
      {isGone ? (
        <p role="status">
          {instance.name} is deleted. {filesAfterDeletion(instance)} <a href={href(instance.kind === "job" ? "jobs" : "instances")}>{instance.kind === "job" ? "All jobs" : "All instances"}</a>
        </p>
      ) : (
        <p class="reason">
          <span role="status">
            <Status instance={instance} /> {withWorkspace(instance.workspace, instance.message) || instance.reason}
          </span>{" "}
          <span class="faint">{instance.since && <Time at={instance.since} />}</span>
        </p>
      )}
      {run?.phase === "pulling" && run.pull_percent !== undefined && (
        <Meter share={run.pull_percent / 100}>{percent(run.pull_percent / 100)} of the image</Meter>
      )}
      {instance.remedy && !isGone && (
        <p>
          <GiveMore instance={instance} onChange={onChange} />
        </p>
      )}
      <NextStart instance={instance} />
      {instance.lent && !instance.warnings?.length && <p class="faint">{lentText}</p>}
      {instance.warnings?.map((warning) => (
        <p key={warning.reason} class="warn">
          Ends at {absolute(warning.ends_at)} (<Time at={warning.ends_at} />): {withWorkspace(instance.workspace, inLocalTime(warning.message))}.{" "}
          {!warning.message.includes("berth ") && <Fix workspace={instance.workspace} fix={warning.fix} />}
        </p>
      ))}
      {instance.price?.paid_until && !instance.warnings?.some(({ reason }) => isBudget(reason)) && (
        <p class="faint">
          Ends at about {absolute(instance.price.paid_until)}, when {instance.price.budget} is used up. <Fix workspace={instance.workspace} fix={instance.price.fix} />
        </p>
      )}
      {instance.in_the_way && <p class="warn">{withWorkspace(instance.workspace, instance.in_the_way)}</p>}
      {!isGone && <NotificationOffer instance={instance} />}
      {error?.code !== "unreachable" && !isGone && <Failure error={error} />}
      <Facts instance={instance} />
      {run?.phase === "pending" && !isGone && <Queue instance={instance} />}
    </header>
  );
}

/** Offers the browser's notifications while the user waits for the start or the end of an own instance. */
function NotificationOffer({ instance }: { instance: Instance }) {
  const isLive = instance.status === "PENDING" || instance.status === "RUNNING";
  if (!isLive || instance.owner !== me.value?.user || !canAskForNotifications()) return null;
  return (
    <p class="faint">
      <button type="button" onClick={askForNotifications}>
        Notify me
      </button>{" "}
      when my instances and jobs start after a wait, end soon, or have ended, as long as a tab of berth is open.
    </p>
  );
}

const seconds = (count: number) => (count ? span(count * 1000) : "none");

/** The formats of the settings with a unit, by flag. */
const formats: Record<string, (value: number) => string> = {
  memory: size,
  storage: size,
  "gpu-memory": size,
  "shm-size": size,
  cpus: cores,
  "gpu-share": (milli) => percent(milli / 1000),
  "max-duration": seconds,
  "idle-timeout": seconds,
  "idle-warn": seconds,
  "stop-grace": seconds,
  "failover-after": seconds,
};

/** The settings that the active run doesn't have yet. */
function NextStart({ instance }: { instance: Instance }) {
  if (!instance.next_start?.length) return null;
  const changes = instance.next_start.map(({ flag, item, has, wants }) => {
    const text = (value: unknown) => (typeof value === "number" && formats[flag] ? formats[flag](value) : String(value ?? "") || "none");
    return item ? `${flag} ${item}` : `${flag} ${text(has)} → ${text(wants)}`;
  });
  return (
    <p role="status">
      At the next start: {changes.join(", ")}. {mayChange(instance) && (instance.group ? "Stop and Start apply the changes." : "Restart applies the changes, and keeps the files.")}
    </p>
  );
}
