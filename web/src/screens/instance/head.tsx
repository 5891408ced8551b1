// The head of the screen: what the instance is, how the instance is doing and why, and what can be done.
import { withWorkspace } from "../../commands";
import type { ApiError } from "../../api";
import { Copy, Failure, Meter, Time } from "../../components/basics";
import { Connect } from "../../components/connect";
import { filesAfterDeletion, Lifecycle } from "../../components/lifecycle";
import { lentText, Status } from "../../components/status";
import { percent } from "../../format";
import { me } from "../../me";
import type { Instance } from "../../model";
import { askForNotifications, canAskForNotifications } from "../../notifications";
import { href } from "../../router";
import { Facts } from "./facts";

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
      {instance.lent && !instance.warnings?.length && <p class="faint">{lentText}</p>}
      {instance.warnings?.map((warning) => (
        <p key={warning.message} class="warn">
          {warning.ends_at && <>Ends <Time at={warning.ends_at} />: </>}
          {withWorkspace(instance.workspace, warning.message)}
        </p>
      ))}
      {!isGone && <NotificationOffer instance={instance} />}
      {error?.code !== "unreachable" && !isGone && <Failure error={error} />}
      <Facts instance={instance} />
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
