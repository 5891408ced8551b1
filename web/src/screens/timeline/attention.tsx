// What needs a person: idle runs, broken GPUs, the warnings of the cluster, and runs that end soon.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { withWorkspace } from "../../commands";
import { LiveAmount } from "../../components/amount";
import { Action, Dialog } from "../../components/basics";
import { CopyLine, State } from "../../components/parts";
import { stopWithUndo } from "../../components/undo";
import { readInstance } from "../../data";
import { count, hourly, inLocalTime, isPlainCommand, when } from "../../format";
import { useResource } from "../../live";
import { mayManage, me } from "../../me";
import type { IdleSpan, LaneRun, Outage, Overview } from "../../model";
import { isMe } from "../../people";
import { href } from "../../router";
import { Asked, AskOwner } from "../money/ask";
import { sumOf } from "../money/stack";
import { activeRuns, type Host } from "./blocks";
import { Name } from "./headline";
import { gpuList, runHref } from "./words";

interface IdleRun {
  run: LaneRun;
  spans: IdleSpan[];
}

interface Fault {
  host: Host;
  outage: Outage;
}

export const countGpus = (items: { gpus: number[] }[]) => sumOf(items, ({ gpus }) => gpus.length);
export const capitalize = (text: string) => `${text[0].toUpperCase()}${text.slice(1)}`;

export function Attention({ hosts, status, now }: { hosts: Host[]; status: Overview | undefined; now: number }) {
  const idle = activeRuns(hosts)
    .map((run) => ({ run, spans: (run.idle ?? []).filter(({ until }) => !until) }))
    .filter(({ run, spans }) => spans.length > 0 && !run.hidden);
  const own = idle.filter(({ run }) => isMe(run.owner));
  const others = idle.filter(({ run }) => !isMe(run.owner));
  const faults = hosts.flatMap((host) =>
    [...new Set(host.blocks.flatMap((block) => (block.kind === "outage" && !block.outage.until ? [block.outage] : [])))].map((outage) => ({
      host,
      outage,
    })),
  );
  return (
    <ul class="slips" aria-label="Needs attention">
      {own.length > 0 && <OwnIdle idle={own} now={now} />}
      <Faults faults={faults} status={status} now={now} />
      <EndingSoon status={status} runs={activeRuns(hosts)} now={now} />
      {own.length === 0 && others.length > 0 && <OthersIdle idle={others} now={now} />}
    </ul>
  );
}

export function AttentionItem({
  sign,
  action,
  children,
}: {
  sign: ComponentChildren;
  action?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <li>
      {sign}
      <p>{children}</p>
      <div>{action}</div>
    </li>
  );
}

const idleSign = <i class="swatch idle" />;

function IdleCost({ idle, now }: { idle: IdleRun[]; now: number }) {
  const spans = idle.flatMap(({ spans }) => spans);
  const rate = sumOf(spans, (span) => span.rate_micro_usd_per_hour);
  if (!rate) return null;
  return (
    <>
      {" "}
      That has cost{" "}
      <b>
        <LiveAmount
          key={spans.map(({ from }) => from).join()}
          micro={sumOf(spans, (span) => span.cost_micro_usd)}
          perHour={rate}
          at={new Date(now).toISOString()}
        />
      </b>
      .
    </>
  );
}

function IdleSince({ idle: { run, spans }, now }: { idle: IdleRun; now: number }) {
  const name = (
    <>
      <Name to={runHref(run)}>{run.name}</Name>
      {!isMe(run.owner) && ` of ${run.owner}`}
    </>
  );
  const [gpus, since] = [countGpus(spans), when(Math.max(...spans.map(({ from }) => Date.parse(from))), now)];
  return gpus < run.gpus.length ? (
    <>
      {name} has left {gpus} of its {run.gpus.length} GPUs idle since {since}.
    </>
  ) : (
    <>
      {name} has been idle since {since}.
    </>
  );
}

/** Returns the button that stops an idle run. A run whose other GPUs work gets no button. */
function giveBack({ run, spans }: IdleRun) {
  if (!me.value || me.value.read_only || !run.instance || countGpus(spans) < run.gpus.length) return undefined;
  const stop = async () => {
    const instance = await readInstance(run.instance!);
    if (instance) await stopWithUndo([instance]);
  };
  return (
    <Action key={run.run} small run={stop}>
      Give it back
    </Action>
  );
}

/** Says who has asked the user to give a run back. */
function Question({ id }: { id: string }) {
  const instance = useResource(() => readInstance(id), [id], { polls: true }).value.value;
  return instance ? <Asked instance={instance} /> : null;
}

export function OwnIdle({ idle, now }: { idle: IdleRun[]; now: number }) {
  const items = idle.map((one) => (
    <AttentionItem key={one.run.run} sign={idleSign} action={giveBack(one)}>
      <IdleSince idle={one} now={now} />
      <IdleCost idle={[one]} now={now} /> {one.run.instance && <Question id={one.run.instance} />}
    </AttentionItem>
  ));
  if (idle.length <= 2) return <>{items}</>;
  const details = (
    <DialogButton text="Give back…" title="Your idle runs">
      <ul class="slips">{items}</ul>
    </DialogButton>
  );
  return (
    <AttentionItem sign={idleSign} action={details}>
      <b>{idle.length} of your runs</b> are idle.
      <IdleCost idle={idle} now={now} />
    </AttentionItem>
  );
}

export function OthersIdle({ idle, now }: { idle: IdleRun[]; now: number }) {
  const spans = idle.flatMap(({ spans }) => spans);
  const rate = sumOf(spans, (span) => span.rate_micro_usd_per_hour);
  return (
    <AttentionItem
      sign={idleSign}
      action={<AskOwner instances={idle.flatMap(({ run }) => (run.instance ? [{ id: run.instance, owner: run.owner ?? "" }] : []))} />}
    >
      {idle.length === 1 ? (
        <>
          <IdleSince idle={idle[0]} now={now} />
          <IdleCost idle={idle} now={now} />
        </>
      ) : (
        <>
          <b>{count(countGpus(spans), "GPU")} idle</b> in {idle.length} runs{rate > 0 && `: ${hourly(rate)}`}.
        </>
      )}
    </AttentionItem>
  );
}

/** A button that opens a dialog. */
export function DialogButton({ text, title, children }: { text: string; title: string; children: ComponentChildren }) {
  const isOpen = useSignal(false);
  return (
    <>
      <button type="button" class="small" onClick={() => (isOpen.value = true)}>
        {text}
      </button>
      {isOpen.value && (
        <Dialog title={title} onClose={() => (isOpen.value = false)}>
          <div class="content">{children}</div>
        </Dialog>
      )}
    </>
  );
}

function faultSentence({ host, outage: { kind, gpus, from, cause } }: Fault, now: number) {
  const [time, end] = [when(from, now), cause && kind !== "maintenance" ? `: ${cause}.` : "."];
  if (kind === "broken")
    return (
      <>
        <b>
          {gpuList(gpus)} of {host.name}
        </b>{" "}
        broke {time.includes(" ") ? "on" : "at"} {time}
        {end}
      </>
    );
  return (
    <>
      <b>{host.name}</b> has been {kind === "down" ? "down" : "closed for new runs"} since {time}
      {end}
    </>
  );
}

function faultSummary(faults: Fault[], now: number) {
  if (faults.length === 1) return faultSentence(faults[0], now);
  const ofKind = (kind: string) => faults.filter(({ outage }) => outage.kind === kind);
  const hosts = (found: Fault[], state: string) =>
    found.length > 0 && (found.length === 1 ? `${found[0].host.name} is ${state}` : `${found.length} hosts are ${state}`);
  const broken = countGpus(ofKind("broken").map(({ outage }) => outage));
  const [first, ...rest] = [
    broken > 0 && `${count(broken, "GPU")} ${broken === 1 ? "is" : "are"} broken`,
    hosts(ofKind("down"), "down"),
    hosts(ofKind("maintenance"), "closed"),
  ].filter(Boolean);
  return (
    <>
      <b>{first}</b>
      {rest.map((part, at) => `, ${at === rest.length - 1 ? "and " : ""}${part}`)}.
    </>
  );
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
    <DialogButton text="What to do" title="What to do">
      <ul class="advice">
        {faults.map((fault, at) => {
          // The warning about a broken GPU only repeats the advice, but a host can have other warnings too.
          const warnings = fault.outage.kind === "broken" && fault.outage.advice ? [] : all.filter(({ id }) => isAbout(fault, id));
          return (
            <li key={at}>
              <p>
                {faultSentence(fault, now)}{" "}
                <a href={faultHref(fault.host, fault.outage)}>Open the {fault.outage.kind === "broken" ? "GPU" : "host"}</a>
              </p>
              {warnings.length
                ? warnings.map((warning) => <Advice key={warning.message} {...warning} />)
                : fault.outage.advice && <Advice message={fault.outage.advice} command={fault.outage.command} />}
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
        <p>Only a cluster admin can mend GPUs and hosts. New runs get other GPUs meanwhile.</p>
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
  return href(`hosts/${id}${uuid ? `?gpu=${uuid}` : ""}`);
}

export function Advice({ message, command, more }: { message: string; command?: string; more?: string }) {
  const line = isPlainCommand(command) ? command : more;
  const text = command && line === command && message.endsWith(`: ${command}`) ? message.slice(0, -command.length - 1) : message; // not twice
  return (
    <>
      <p>{capitalize(inLocalTime(text))}</p>
      {line && <CopyLine text={line} />}
    </>
  );
}

/** The runs that berth will end soon, if the user can prevent that. Idle runs have their own sentence. */
function EndingSoon({ status, runs, now }: { status: Overview | undefined; runs: LaneRun[]; now: number }) {
  const ending = (status?.ending_soon ?? []).filter(({ instance, workspace, reason }) => {
    const run = runs.find((one) => instance && one.instance === instance);
    return !run || (reason !== "idle_timeout" && (isMe(run.owner) || mayManage(workspace)));
  });
  if (ending.length === 0) return null;
  const ends = ({ instance, name, ends_at }: (typeof ending)[number]) => (
    <>
      <Name to={instance && href(`instances/${instance}`)}>{name || "A run"}</Name> ends at {when(ends_at, now)}.
    </>
  );
  const details = (
    <DialogButton text="Why" title="What ends soon">
      <ul class="advice">
        {ending.map((one) => (
          <li key={one.instance ?? one.run}>
            <p>{ends(one)}</p>
            <Advice message={withWorkspace(one.workspace, one.message)} command={withWorkspace(one.workspace, one.command)} />
          </li>
        ))}
      </ul>
    </DialogButton>
  );
  return (
    <AttentionItem sign={<State kind="stopped" label="Ends soon" />} action={details}>
      {ending.length === 1 ? (
        ends(ending[0])
      ) : (
        <>
          <b>{ending.length} runs</b> end soon, the first at {when(Math.min(...ending.map(({ ends_at }) => Date.parse(ends_at))), now)}.
        </>
      )}
    </AttentionItem>
  );
}
