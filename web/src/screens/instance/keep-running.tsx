// The dialog that keeps an instance running until a time, whichever of its limits would end it before.
import { useSignal } from "@preact/signals";
import { api, ApiError, bodyOf } from "../../api";
import { Action, Dialog, Field } from "../../components/controls";
import { update } from "../../components/settings";
import { toast } from "../../components/toasts";
import { money, span, when } from "../../format";
import { now } from "../../live";
import type { Instance } from "../../model";
import type { Details } from "./details";
import { postpone } from "./end";

const hour = 3_600_000;
const longest = 30 * 24 * hour; // the server's limit

/** Returns a time as the value of an input for the local time. */
const inputValue = (at: number) => new Date(at - new Date(at).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);

/** Returns round times after a time: soon, the next morning, and some days later. */
function proposals(after: number): number[] {
  const fullHour = new Date(after).setMinutes(60, 0, 0);
  const morning = (days: number) => new Date(after).setHours(24 * days + 9, 0, 0, 0);
  return [...new Set([fullHour + hour, fullHour + 3 * hour, morning(1), morning(3)])]
    .filter((at) => at < Date.now() + longest)
    .sort((a, b) => a - b);
}

interface KeepProps {
  instance: Instance;
  details: Details;
  onChange: () => void;
  onClose: () => void;
}

export function Keep({ instance, details: { run, end }, onChange, onClose }: KeepProps) {
  // If the end is days away, the user has come to prevent a stop for idle GPUs, and the proposals begin now.
  const postponesEnd = end && (end.at < now.value + 24 * hour || !run?.spec?.idle_timeout_seconds);
  const after = postponesEnd ? Math.max(end.at, now.value) : now.value;
  const choices = useSignal(proposals(after)).value; // the signal keeps the first value while the dialog is open
  const typed = useSignal(inputValue(choices[0] ?? now.value + hour));
  const until = new Date(typed.value).getTime();
  const problem = until > now.value && until < now.value + longest ? undefined : "Choose a time within the next 30 days.";
  const { isIdleAllowed, ...change } = postpone(instance, run, until);
  const hasChange = !!(change.max_duration_seconds || change.to_be_deleted_at);
  const keep = async () => {
    const { max_duration_seconds } = change;
    let notice = max_duration_seconds ? await update(instance, { max_duration_seconds }) : "";
    if (isIdleAllowed || change.to_be_deleted_at) {
      const request = api.POST("/berth/v1/instances/{id}/keep", {
        params: { path: { id: instance.id } },
        body: { until: new Date(until).toISOString() },
      });
      await bodyOf(request);
      notice ||= (await request).response.headers.get("X-Berth-Notice") ?? "";
    }
    onChange();
    if (notice) throw new ApiError(`Saved with a warning: ${notice}`, "conflict");
    toast(`Keeping ${instance.name} running until ${when(until)}`);
    onClose();
  };
  const rate = run?.rate_micro_usd_per_hour ?? 0;
  const unavoidableEnd = [
    ...(instance.warnings ?? [])
      .filter(({ reason }) => !["idle_timeout", "max_duration", "lifetime"].includes(reason))
      .map(({ ends_at }) => ends_at),
    instance.price?.paid_until,
  ].find((at) => at && Date.parse(at) < until);
  return (
    <Dialog title={`Keep ${instance.name} running`} onClose={onClose}>
      <div class="content">
        <div class="choices">
          {choices.map((at) => (
            <button key={at} type="button" onClick={() => (typed.value = inputValue(at))}>
              {when(at)}
            </button>
          ))}
        </div>
        <Field label="Until" problem={problem}>
          <input type="datetime-local" name="until" value={typed.value} onInput={(event) => (typed.value = event.currentTarget.value)} />
        </Field>
        {!problem && (
          <div class="stack">
            {isIdleAllowed && <p>The idle timeout is paused until then.</p>}
            {change.max_duration_seconds && <p>The time limit increases to {span(change.max_duration_seconds * 1000)} for this and future runs.</p>}
            {change.to_be_deleted_at && <p>It will be deleted at that time instead of {when(instance.to_be_deleted_at)}.</p>}
            {!isIdleAllowed && !hasChange && <p>No change needed. It can already run until then.</p>}
            {unavoidableEnd && <p class="warn">It will still stop around {when(unavoidableEnd)} due to a budget, node issue, or preemption.</p>}
            {rate > 0 && (
              <p>
                Running for another {span(until - now.value)} costs about <b>{money((rate * (until - now.value)) / hour)}</b>.
              </p>
            )}
          </div>
        )}
        <footer>
          <Action kind="primary" disabled={!!problem || !(isIdleAllowed || hasChange)} run={keep}>
            Keep running
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
