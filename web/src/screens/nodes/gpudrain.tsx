// The controls for draining a single GPU and enabling it again. A drain keeps new runs off the GPU, and stops any runs
// that are still on it at a deadline. A GPU can have several drains at once.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Confirm } from "../../components/confirm";
import { Action, Dialog, Field } from "../../components/controls";
import { Command } from "../../components/copy";
import { listOf, span } from "../../format";
import { drainsOf } from "../../gpus";
import type { Device } from "../../model";
import { Deadline, deadlineFlag } from "./drain";

interface Props {
  device: Device;
  refresh: () => Promise<void>;
}

export function GpuDrainActions({ device, refresh }: Props) {
  const isOpen = useSignal(false);
  const drainedBy = [...new Set(drainsOf(device).map(({ by }) => by))];

  const enable = async () => {
    const params = { path: { uuid: device.uuid } };
    await bodyOf(api.POST("/berth/v1/devices/{uuid}/enable", { params, body: { all: true } }));
    await refresh();
  };

  return (
    <div class="tools plain">
      <button type="button" onClick={() => (isOpen.value = true)}>
        Drain GPU…
      </button>
      {drainedBy.length > 0 && (
        <Confirm
          text="Enable…"
          title={`Enable ${device.name}?`}
          command={`berth admin device enable ${quote(device.name)} --all`}
          run={enable}
        >
          This cancels all drains on this GPU (set by {listOf(drainedBy)}). The GPU becomes schedulable again unless it
          has a fault or fails its health check.
        </Confirm>
      )}
      {isOpen.value && <DrainDialog device={device} refresh={refresh} onClose={() => (isOpen.value = false)} />}
    </div>
  );
}

/** How long a drain can last, in hours. Zero means until someone enables the GPU. */
const drainHours = [0, 2, 8, 24, 7 * 24];

function DrainDialog({ device, refresh, onClose }: Props & { onClose: () => void }) {
  const reason = useSignal("");
  const deadline = useSignal(3600); // how long active runs have to finish, in seconds
  const hours = useSignal(0); // one of drainHours

  const drain = async () => {
    const body = { reason: reason.value, deadline_seconds: deadline.value, duration_seconds: hours.value * 3600 };
    await bodyOf(api.POST("/berth/v1/devices/{uuid}/drain", { params: { path: { uuid: device.uuid } }, body }));
    await refresh();
    onClose();
  };

  const flags = [
    deadlineFlag(deadline.value),
    hours.value && `--for ${hours.value}h`,
    reason.value && `--reason ${quote(reason.value)}`,
  ];

  return (
    <Dialog title={`Drain ${device.name}`} onClose={onClose}>
      <div class="content">
        <p>
          No new runs will be scheduled on this GPU. Any runs still active at the deadline will be stopped, then
          restarted on another GPU if their restart policy allows.
        </p>
        <Field label="Reason" hint="Visible to all users.">
          <input value={reason} maxLength={200} onInput={(event) => (reason.value = event.currentTarget.value)} />
        </Field>
        <Deadline seconds={deadline} />
        <Field label="Re-enable">
          <select value={hours} onChange={(event) => (hours.value = Number(event.currentTarget.value))}>
            {drainHours.map((choice) => (
              <option key={choice} value={choice}>
                {choice ? `In ${span(choice * 3_600_000)}` : "Manually"}
              </option>
            ))}
          </select>
        </Field>
        <footer>
          <Command text={`berth admin device drain ${quote(device.name)} ${flags.filter(Boolean).join(" ")}`} />
          <Action kind="danger" run={drain}>
            Drain {device.name}
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
