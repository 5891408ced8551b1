// The "Needs attention" item for outages and cluster warnings.
// An outage is a period when GPUs are broken, or their node is down or in maintenance.
import { State } from "../../components/badges";
import { count, inLocalTime, when } from "../../format";
import { me } from "../../me";
import type { Outage, Overview } from "../../model";
import { href } from "../../router";
import { RepairOffers } from "../nodes/repair";
import { Advice, AttentionItem, capitalize, countGpus, DialogButton } from "./attention-item";
import type { ChartNode } from "./blocks";
import { gpuList } from "./words";

/** An ongoing outage together with its node. */
interface Fault {
  node: ChartNode;
  outage: Outage;
}

/** Reports whether a warning's ID refers to the fault: to one of its GPUs if they're broken, or else to its node. */
function isAbout({ node, outage }: Fault, id: string | undefined): boolean {
  if (outage.kind !== "broken") return node.id === id;
  return node.lanes.some(({ uuid, index }) => uuid === id && outage.gpus.includes(index));
}

/** Shows the current outages, along with any warnings from "berth status" that are about something else. */
export function Faults({ faults, status, now }: { faults: Fault[]; status: Overview | undefined; now: number }) {
  const warnings = status?.warnings.filter(({ severity }) => severity !== "info") ?? [];
  const others = warnings.filter(({ id }) => !faults.some((fault) => isAbout(fault, id)));
  if (faults.length === 0 && others.length === 0) return null;

  const hasUnplannedOutage = faults.some(({ outage }) => outage.kind !== "maintenance");
  const isError = hasUnplannedOutage || others.some(({ severity }) => severity === "error");

  const details = (
    <DialogButton text="Details" title="Cluster issues">
      <ul class="advice">
        {faults.map((fault, at) => faultItem(fault, at, warnings, now))}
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

/** Returns the list item for one fault in the details dialog. */
function faultItem(fault: Fault, key: number, allWarnings: Overview["warnings"], now: number) {
  const { node, outage } = fault;
  const isGpu = outage.kind === "broken";

  // The warning for a broken GPU only repeats the outage's advice, so skip it. A node's warnings may say more.
  const warnings = isGpu && outage.advice ? [] : allWarnings.filter(({ id }) => isAbout(fault, id));

  return (
    <li key={key}>
      <p>
        {faultSentence(fault, now)} <a href={faultHref(node, outage)}>View {isGpu ? "GPU" : "node"}</a>
      </p>
      {warnings.length
        ? warnings.map((warning) => <Advice key={warning.message} {...warning} />)
        : outage.advice && <Advice message={outage.advice} command={outage.command} />}
      {isGpu && <RepairOffers node={node.id} gpus={outage.gpus} />}
    </li>
  );
}

function faultSentence({ node, outage: { kind, gpus, from, cause } }: Fault, now: number) {
  const time = when(from, now);
  const ending = cause && kind !== "maintenance" ? `: ${inLocalTime(cause)}.` : ".";

  if (kind === "broken") {
    const includesDay = time.includes(" ");
    return (
      <>
        <b>
          {gpuList(gpus)} on {node.name}
        </b>{" "}
        failed {includesDay ? "on" : "at"} {time}
        {ending}
      </>
    );
  }

  return (
    <>
      <b>{node.name}</b> has been {kind === "down" ? "down" : "in maintenance"} since {time}
      {ending}
    </>
  );
}

function faultSummary(faults: Fault[], now: number) {
  if (faults.length === 1) return faultSentence(faults[0], now);

  const ofKind = (kind: string) => faults.filter(({ outage }) => outage.kind === kind);
  const describeNodes = (found: Fault[], state: string) => {
    if (found.length === 0) return "";
    return found.length === 1 ? `${found[0].node.name} is ${state}` : `${found.length} nodes are ${state}`;
  };

  const broken = countGpus(ofKind("broken").map(({ outage }) => outage));
  const [leadPart, ...rest] = [
    broken > 0 && `${count(broken, "GPU")} ${broken === 1 ? "is" : "are"} unhealthy`,
    describeNodes(ofKind("down"), "down"),
    describeNodes(ofKind("maintenance"), "in maintenance"),
  ].filter(Boolean);

  return (
    <>
      <b>{leadPart}</b>
      {rest.map((part, at) => `, ${at === rest.length - 1 ? "and " : ""}${part}`)}.
    </>
  );
}

const warningSign = (
  <b class="warn" role="img" aria-label="Warning">
    !
  </b>
);

const maxCauseLength = 200;

/** Returns the cause of a single warning if it's short, and otherwise a sentence with the number of warnings. */
function warningSummary(warnings: Overview["warnings"]) {
  const { message, cause = message } = warnings[0];
  if (warnings.length === 1 && cause.length <= maxCauseLength) {
    const text = capitalize(inLocalTime(cause));
    return text.endsWith(".") ? text : `${text}.`;
  }

  return (
    <>
      <b>{count(warnings.length, "warning")}</b> {warnings.length === 1 ? "needs" : "need"} attention.
    </>
  );
}

/** Returns the link to an outage's node, with the first affected GPU selected if GPUs are broken. */
export function faultHref({ id, lanes }: ChartNode, { kind, gpus }: Outage): string {
  const uuid = kind === "broken" ? lanes.find(({ index }) => index === gpus[0])?.uuid : undefined;
  return href(uuid ? `nodes/${id}?gpu=${uuid}` : `nodes/${id}`);
}
