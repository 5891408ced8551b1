// Reserving GPUs, either from the quick panel that appears after a drag or from the full dialog.
// Both use a dry run to preview what the reservation would do.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { Action, Dialog, Field } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Failure } from "../../components/placeholders";
import { toast } from "../../components/toasts";
import { count, listOf, money, when } from "../../format";
import { useResource } from "../../live";
import { homeWorkspace, me, openWorkspaces } from "../../me";
import type { CreateReservationRequest } from "../../model";
import { href } from "../../router";
import type { Area, ChartNode } from "./blocks";
import { serverTime } from "./data";
import { hour, minute } from "./span";
import { hardwareOf, lanesIn } from "./words";

/** What the user wants to reserve. */
export interface ReservationDraft {
  node: ChartNode;
  gpus: number;
  /** The UUIDs of the GPUs that the user selected on the timeline. */
  preferred: string[];
  from: number;
  to: number;
}

/**
 * Reports whether to show the controls for reserving GPUs. Only cluster admins can actually make a reservation. Other
 * users are shown a command to send to an admin.
 */
export const canAskToReserve = () => !!me.value && !me.value.read_only && openWorkspaces().length > 0;

const quarterHour = 15 * minute;

/**
 * Proposes a reservation for an area of the timeline (some of a node's GPUs over a span of time), or for one GPU
 * starting now if there is no area. Its length is capped at maxLength ms, rounded up to end on a quarter hour.
 */
export function draftReservation(node: ChartNode, area?: Area, maxLength = 4 * hour): ReservationDraft {
  const from = Math.max(serverTime(), area?.from ?? 0);
  const lanes = area ? lanesIn(node, area) : [];
  const latestEnd = Math.ceil((from + maxLength) / quarterHour) * quarterHour;

  return {
    node,
    gpus: lanes.length || 1,
    preferred: lanes.flatMap(({ uuid }) => uuid ?? []),
    from,
    to: Math.min(area?.to ?? Infinity, latestEnd),
  };
}

const defaultWorkspace = () => homeWorkspace()?.slug ?? "";

/** Who a reservation is for, and its name. Without a user, it's for the whole workspace. */
type Holder = Pick<CreateReservationRequest, "user" | "workspace" | "name">;

const ownHolder = (): Holder => ({ user: me.value?.user, workspace: defaultWorkspace() });

function requestOf({ node, gpus, preferred, from, to }: ReservationDraft, holder: Holder): CreateReservationRequest {
  // A start time within the past hour probably passed while the dialog was open, so it's left out, which means "now".
  // An earlier one is sent as is, for the server to reject.
  const isNow = from <= serverTime() && from > serverTime() - hour;
  return {
    ...holder,
    node: node.id,
    gpu_count: gpus,
    preferred_gpus: preferred,
    from: isNow ? undefined : new Date(from).toISOString(),
    until: new Date(to).toISOString(),
  };
}

const send = (body: CreateReservationRequest) => bodyOf(api.POST("/berth/v1/reservations", { body }));

/** Returns what the reservation would cost if its GPUs were used the whole time, in micro-dollars. */
function priceOf({ node: { lanes }, gpus, preferred, from, to }: ReservationDraft): number {
  const lane = lanes.find(({ uuid }) => uuid === preferred[0]) ?? lanes[0];
  return (gpus * (lane.rate_micro_usd_per_hour ?? 0) * (to - from)) / hour;
}

function Summary({ draft }: { draft: ReservationDraft }) {
  const price = priceOf(draft);
  return (
    <div>
      <b>
        {count(draft.gpus, "GPU")} on {draft.node.name}
      </b>
      <p class="soft">
        {when(draft.from)} to {when(draft.to)}
      </p>
      {price > 0 && <p class="soft">{money(price)} if fully used</p>}
    </div>
  );
}

interface OutcomeProps {
  draft: ReservationDraft;
  holder: Holder;
  onReserved: () => Promise<unknown>;
}

/**
 * Previews how the reservation would affect other runs, and shows the Reserve button.
 * Users who can't make reservations get a command to send to an admin instead.
 */
function Outcome({ draft, holder, onReserved }: OutcomeProps) {
  const request = requestOf(draft, holder);
  const dryRun = useResource(() => send({ ...request, dry_run: true }), [JSON.stringify(request)]);
  const result = dryRun.value.value;
  const error = dryRun.error.value;

  // When the server denies the request, its error includes the command that an admin would run.
  const command = error?.code === "denied" ? error.command : undefined;
  if (command && !me.value?.cluster_admin) {
    return (
      <div class="stack">
        <p>Only cluster admins can reserve GPUs. Ask one to run:</p>
        <CopyLine text={command} />
        {!request.from && (
          <p>
            You don't need a reservation to use free GPUs now. Just <a href={href("create")}>start a run</a>.
          </p>
        )}
      </div>
    );
  }

  const reserve = async () => {
    const { name } = await send(requestOf(draft, holder));
    toast(`Reserved ${count(draft.gpus, "GPU")} on ${draft.node.name} (${name})`);
    await onReserved();
  };

  const preempted = result?.in_the_way?.map((run) => `${run.instance_name} (${run.user})`) ?? [];
  return (
    <div class="stack outcome">
      <Failure error={error} />
      {preempted.length > 0 && <p class="warn">This reservation will preempt {listOf(preempted)} when it starts.</p>}
      {result?.note && <p class="warn">Note: {result.note}</p>}
      {me.value?.cluster_admin && (
        <Action kind="primary" disabled={!result} run={reserve}>
          Reserve
        </Action>
      )}
    </div>
  );
}

interface QuickReserveProps {
  draft: ReservationDraft;
  /** Whether the user has finished dragging. */
  isFinished: boolean;
  /** Opens the full dialog. */
  onChange: () => void;
  onReserved: () => Promise<unknown>;
}

export function QuickReserve({ draft, isFinished, onChange, onReserved }: QuickReserveProps) {
  return (
    <div class="stack quick-reserve" role="group" aria-label="Reserve GPUs">
      <Summary draft={draft} />
      {isFinished && <Outcome draft={draft} holder={ownHolder()} onReserved={onReserved} />}
      {isFinished && (
        <button type="button" onClick={onChange}>
          {me.value?.cluster_admin ? "More options…" : "Edit…"}
        </button>
      )}
    </div>
  );
}

/** Formats a time as the value of a datetime-local input. */
function localInputValue(time: number): string {
  const zoneOffset = new Date(time).getTimezoneOffset() * minute;
  return new Date(time - zoneOffset).toISOString().slice(0, "YYYY-MM-DDTHH:MM".length);
}

interface ReserveDialogProps {
  draft: ReservationDraft;
  nodes: ChartNode[];
  onReserved: () => Promise<unknown>;
  onClose: () => void;
}

export function ReserveDialog({ draft: initial, nodes, onReserved, onClose }: ReserveDialogProps) {
  const form = useSignal({
    host: initial.node.id,
    gpus: String(initial.gpus),
    from: localInputValue(initial.from),
    to: localInputValue(initial.to),
    user: me.value?.user ?? "",
    workspace: defaultWorkspace(),
    name: "",
  });

  const firstInput = useRef<HTMLInputElement>(null);
  useEffect(() => {
    requestAnimationFrame(() => firstInput.current?.focus());
  }, []);

  const values = form.value;

  // bind returns the props that connect an input to one of the form's fields.
  const bind = (name: keyof typeof values) => ({
    name,
    value: values[name],
    onInput: ({ currentTarget }: Event) => {
      form.value = { ...form.value, [name]: (currentTarget as HTMLInputElement).value };
    },
  });

  const node = nodes.find(({ id }) => id === values.host) ?? initial.node;
  const draft = {
    node,
    gpus: Number(values.gpus),
    preferred: initial.preferred,
    from: Date.parse(values.from),
    to: Date.parse(values.to),
  };

  const isValidGpuCount = Number.isInteger(draft.gpus) && draft.gpus >= 1 && draft.gpus <= node.lanes.length;
  const gpuProblem = isValidGpuCount ? undefined : `Enter a number from 1 to ${node.lanes.length}.`;
  const fromProblem = Number.isFinite(draft.from) ? undefined : "Enter a date and time.";
  const toProblem = draft.to > (draft.from || 0) ? undefined : "End time must be after the start time.";
  const isValid = !gpuProblem && !fromProblem && !toProblem;

  return (
    <Dialog title="Reserve GPUs" onClose={onClose}>
      <div class="content">
        <div class="reserve-fields">
          <Field label="GPUs" problem={gpuProblem}>
            <input ref={firstInput} type="number" min={1} max={node.lanes.length} {...bind("gpus")} />
          </Field>
          <Field label="Node">
            <select {...bind("host")}>
              {nodes.map((choice) => (
                <option key={choice.id} value={choice.id}>
                  {choice.name}, {hardwareOf(choice)}
                </option>
              ))}
            </select>
          </Field>
          <Field label="From" problem={fromProblem}>
            <input type="datetime-local" {...bind("from")} />
          </Field>
          <Field label="Until" problem={toProblem}>
            <input type="datetime-local" {...bind("to")} />
          </Field>
          <Field label="Reserve for">
            <input type="text" placeholder="Everyone in the workspace" autocapitalize="none" {...bind("user")} />
          </Field>
          <Field label="Workspace">
            <select {...bind("workspace")}>
              {openWorkspaces().map(({ slug }) => (
                <option key={slug}>{slug}</option>
              ))}
            </select>
          </Field>
          <Field label="Name" hint="Visible to all users.">
            <input type="text" placeholder="e.g. thesis" autocapitalize="none" {...bind("name")} />
          </Field>
        </div>
        {isValid && (
          <div class="stack">
            <Summary draft={draft} />
            <p class="small soft">
              You only pay for reserved GPUs while you use them. Other users' runs can start on them only if they'll
              finish before the reservation begins.
            </p>
            <Outcome
              draft={draft}
              holder={{ user: values.user.trim(), workspace: values.workspace, name: values.name.trim() }}
              onReserved={() => onReserved().then(onClose)}
            />
          </div>
        )}
      </div>
    </Dialog>
  );
}
