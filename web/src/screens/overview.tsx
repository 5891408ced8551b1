// The overview: what the GPUs do, what needs attention, what waits, what idles, and what it costs.
import { Badge, Card, Command, Failure } from "../components/basics";
import { Gpus } from "../components/gpus";
import { type HostData, rateOf, useDevices, useNodes, useReadings, useStatus, useWorkspaceUsages } from "../data";
import { money } from "../format";
import { me, openWorkspaces } from "../me";
import type { Device, Node, Overview as Status, WorkspaceUsage } from "../model";
import { href } from "../router";
import { Reservations } from "./hosts/reservations";
import { hostState } from "./hosts/state";
import { Budgets, EndingSoon, Waiting } from "./overview/cards";
import { Idle } from "./overview/idle";
import { Queue } from "./overview/queue";
import { Turns } from "./overview/turns";

/** The largest number of workspaces whose money the overview shows. */
const maxWorkspaces = 20;

export function Overview() {
  const status = useStatus();
  const nodes = useNodes();
  const devices = useDevices();
  const readings = useReadings();
  const workspaces = openWorkspaces().slice(0, maxWorkspaces);
  const usages = useWorkspaceUsages(workspaces);
  const overview = status.value.value;
  const spending = me.value && usages.value.value; // without the user, the workspaces aren't known yet
  return (
    <>
      <div class="title">
        <h1>{overview?.cluster.name ?? "Overview"}</h1>
        <Failure error={status.error.value} />
        {!me.value?.read_only && (
          <a class="button primary rest" href={href("create")}>
            New instance
          </a>
        )}
      </div>
      <Numbers status={overview} devices={devices.value.value} usages={spending} />
      <Warnings status={overview} />
      <Hosts nodes={nodes.value.value} devices={devices.value.value} readings={readings.value.value} />
      <Reservations nodes={nodes.value.value ?? []} />
      <div class="grid">
        <Waiting status={overview} />
        <Idle nodes={nodes.value.value} devices={devices.value.value} readings={readings.value.value} usages={spending} />
        <Budgets usages={spending} />
        <EndingSoon status={overview} />
      </div>
      <Queue />
      <Turns />
    </>
  );
}

interface NumbersProps {
  status: Status | undefined;
  devices: Device[] | undefined;
  usages: WorkspaceUsage[] | undefined;
}

/** The numbers that people ask for first, each with a link to the details. */
function Numbers({ status, devices, usages }: NumbersProps) {
  const offered = devices?.filter((device) => !device.unusable);
  const used = offered?.filter((device) => device.holders?.length).length;
  const runs = usages?.flatMap(({ concurrency }) => concurrency.holders ?? []);
  const isPartial = openWorkspaces().length > maxWorkspaces;
  return (
    <div class="numbers">
      <Figure to="hosts" value={offered && `${used} of ${offered.length}`} title="GPUs in use" />
      <Figure to="instances?status=RUNNING" value={status && (status.runs?.running ?? 0)} title="running" />
      <Figure to="jobs?status=PENDING" value={status && (status.runs?.pending ?? 0)} title="waiting" />
      <Figure to="money" value={runs && money(rateOf(runs))} title={`an hour now${isPartial ? `, in ${maxWorkspaces} workspaces` : ""}`} />
    </div>
  );
}

/** A number with a link to its details. */
const Figure = ({ to, value, title }: { to: string; value: string | number | undefined; title: string }) => (
  <a class="card number" href={href(to)}>
    <b>{value ?? "…"}</b>
    <span>{title}</span>
  </a>
);

const tones = { error: "bad", warning: "warn", info: "off" } as const;

function Warnings({ status }: { status: Status | undefined }) {
  const warnings = status?.warnings?.filter((warning) => warning.severity !== "info") ?? [];
  if (!warnings.length) return null;
  return (
    <Card title="Needs attention">
      <ul class="list">
        {warnings.map((warning) => (
          <li key={warning.message} class="warning">
            <Badge tone={tones[warning.severity ?? "warning"]}>{warning.severity}</Badge>
            <span>{warning.message}</span>
            {warning.command && <Command text={warning.command} />}
          </li>
        ))}
      </ul>
    </Card>
  );
}

const legend = [
  ["good", "free"],
  ["busy", "in use"],
  ["warn", "releasing"],
  ["bad", "needs attention"],
] as const;

function Hosts({ nodes, devices, readings }: HostData) {
  if (!nodes || !devices) return <Card title="GPUs">…</Card>;
  const isSimulated = devices.some((device) => device.simulated);
  return (
    <Card
      title="GPUs"
      aside={
        <span class="legend">
          {legend.map(([tone, text]) => (
            <Badge key={text} tone={tone}>
              {text}
            </Badge>
          ))}
        </span>
      }
    >
      <div class="hosts">
        {nodes.map((node) => {
          const own = devices.filter((device) => device.node === node.id);
          return (
            <div key={node.id} class="host">
              <a class="two-lines" href={href(`hosts/${node.id}`)}>
                <b>{node.name}</b>
                <HostState node={node} />
              </a>
              {own.length ? <Gpus devices={own} readings={readings} node={node} /> : <span class="faint">no GPUs</span>}
            </div>
          );
        })}
      </div>
      {isSimulated && <p class="faint note">Simulated GPUs: there is no hardware behind them.</p>}
    </Card>
  );
}

function HostState({ node }: { node: Node }) {
  const { text, tone, isReady } = hostState(node);
  return <small class={isReady ? "" : tone}>{text}</small>;
}
