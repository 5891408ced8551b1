// The item of the list "Needs attention" about warnings and outages. An outage is a time in which GPUs are broken, or their host is down
// or in maintenance. A host has one lane for each GPU.
import { State } from "../../components/badges";
import { count, inLocalTime, when } from "../../format";
import { me } from "../../me";
import type { Outage, Overview } from "../../model";
import { href } from "../../router";
import { RepairOffers } from "../nodes/repair";
import { Advice, AttentionItem, capitalize, countGpus, DialogButton } from "./attention-item";
import type { Host } from "./blocks";
import { gpuList } from "./words";

interface Fault {
  host: Host;
  outage: Outage;
}

/** The outages, and the warnings of "berth status" that say something else. */
export function Faults({ faults, status, now }: { faults: Fault[]; status: Overview | undefined; now: number }) {
  const isAbout = ({ host, outage }: Fault, id: string | undefined) =>
    outage.kind === "broken" ? host.lanes.some(({ uuid, index }) => uuid === id && outage.gpus.includes(index)) : host.id === id;
  const all = status?.warnings.filter(({ severity }) => severity !== "info") ?? [];
  const others = all.filter(({ id }) => !faults.some((fault) => isAbout(fault, id)));
  if (faults.length + others.length === 0) return null;
  const isError = faults.some(({ outage }) => outage.kind !== "maintenance") || others.some(({ severity }) => severity === "error");
  const details = (
    <DialogButton text="Details" title="Cluster issues">
      <ul class="advice">
        {faults.map((fault, at) => {
          // The warning about a broken GPU only repeats the advice, but a host can have other warnings too.
          const warnings = fault.outage.kind === "broken" && fault.outage.advice ? [] : all.filter(({ id }) => isAbout(fault, id));
          return (
            <li key={at}>
              <p>
                {faultSentence(fault, now)}{" "}
                <a href={faultHref(fault.host, fault.outage)}>View {fault.outage.kind === "broken" ? "GPU" : "node"}</a>
              </p>
              {warnings.length
                ? warnings.map((warning) => <Advice key={warning.message} {...warning} />)
                : fault.outage.advice && <Advice message={fault.outage.advice} command={fault.outage.command} />}
              {fault.outage.kind === "broken" && <RepairOffers node={fault.host.id} gpus={fault.outage.gpus} />}
            </li>
          );
        })}
        {others.map((warning) => (
          <li key={warning.message}>
            <Advice {...warning} />
          </li>
        ))}
      </ul>
      {!me.value?.cluster_admin && faults.length > 0 && (
        <p>
          {faults.some(({ outage }) => outage.kind !== "broken") && "Ask a cluster admin to fix the node. "}
          New runs will use other GPUs in the meantime.
        </p>
      )}
    </DialogButton>
  );
  return (
    <AttentionItem sign={isError ? <State kind="failed" label="Error" /> : warningSign} action={details}>
      {faults.length > 0 ? (
        <>
          {faultSummary(faults, now)}
          {others.length > 0 && ` ${count(others.length, "more warning")}.`}
        </>
      ) : (
        warningSummary(others)
      )}
    </AttentionItem>
  );
}

function faultSentence({ host, outage: { kind, gpus, from, cause } }: Fault, now: number) {
  const [time, end] = [when(from, now), cause && kind !== "maintenance" ? `: ${inLocalTime(cause)}.` : "."];
  if (kind === "broken")
    return (
      <>
        <b>
          {gpuList(gpus)} on {host.name}
        </b>{" "}
        failed {time.includes(" ") ? "on" : "at"} {time}
        {end}
      </>
    );
  return (
    <>
      <b>{host.name}</b> has been {kind === "down" ? "down" : "in maintenance"} since {time}
      {end}
    </>
  );
}

function faultSummary(faults: Fault[], now: number) {
  if (faults.length === 1) return faultSentence(faults[0], now);
  const ofKind = (kind: string) => faults.filter(({ outage }) => outage.kind === kind);
  const hosts = (found: Fault[], state: string) =>
    found.length > 0 && (found.length === 1 ? `${found[0].host.name} is ${state}` : `${found.length} nodes are ${state}`);
  const broken = countGpus(ofKind("broken").map(({ outage }) => outage));
  const [first, ...rest] = [
    broken > 0 && `${count(broken, "GPU")} ${broken === 1 ? "is" : "are"} unhealthy`,
    hosts(ofKind("down"), "down"),
    hosts(ofKind("maintenance"), "in maintenance"),
  ].filter(Boolean);
  return (
    <>
      <b>{first}</b>
      {rest.map((part, at) => `, ${at === rest.length - 1 ? "and " : ""}${part}`)}.
    </>
  );
}

const warningSign = (
  <b class="warn" role="img" aria-label="Warning">
    !
  </b>
);

/** Returns the cause of a single warning if the cause is short, and otherwise the number of warnings. */
function warningSummary(warnings: Overview["warnings"]) {
  const { message, cause = message } = warnings[0];
  if (warnings.length === 1 && cause.length <= 200) return `${capitalize(inLocalTime(cause)).replace(/\.$/, "")}.`;
  return (
    <>
      <b>{count(warnings.length, "warning")}</b> {warnings.length === 1 ? "needs" : "need"} attention.
    </>
  );
}

export function faultHref({ id, lanes }: Host, { kind, gpus }: Outage): string {
  const uuid = kind === "broken" && lanes.find(({ index }) => index === gpus[0])?.uuid;
  return href(`nodes/${id}${uuid ? `?gpu=${uuid}` : ""}`);
}
