// The dialog that keeps an instance running until a chosen time, by extending every limit that would stop it sooner.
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

const hourMs = 3_600_000;
const maxExtensionMs = 30 * 24 * hourMs; // the server's limit
const morningHour = 9;

/** The warning reasons for the stops that this dialog can postpone. */
const postponableReasons = ["idle_timeout", "max_duration", "lifetime"];

/** Formats a time in the local time zone, for a datetime-local input. */
function inputValue(at: number): string {
  const offsetMs = new Date(at).getTimezoneOffset() * 60_000;
  return new Date(at - offsetMs).toISOString().slice(0, "YYYY-MM-DDThh:mm".length);
}

/** Suggests round times after the given one: a few hours later, the next morning, and the morning three days later. */
function suggestTimes(after: number): number[] {
  const nextFullHour = new Date(after).setMinutes(60, 0, 0);
  const morning = (days: number) => new Date(after).setHours(24 * days + morningHour, 0, 0, 0);

  return [...new Set([nextFullHour + hourMs, nextFullHour + 3 * hourMs, morning(1), morning(3)])]
    .filter((at) => at < Date.now() + maxExtensionMs)
    .sort((a, b) => a - b);
}

interface KeepProps {
  instance: Instance;
  details: Details;
  onChange: () => void;
  onClose: () => void;
}

export function Keep({ instance, details: { run, end }, onChange, onClose }: KeepProps) {
  // The suggested times normally come after the scheduled end. But if that end is more than a day away and the run has
  // an idle timeout, the user presumably wants to pause the timeout, so the suggestions start from now.
  const hasIdleTimeout = !!run?.spec?.idle_timeout_seconds;
  const suggestsFromNow = !end || (hasIdleTimeout && end.at >= now.value + 24 * hourMs);
  const after = suggestsFromNow ? now.value : Math.max(end.at, now.value);

  // The signal keeps its initial value, so the suggestions don't change while the dialog is open.
  const choices = useSignal(suggestTimes(after)).value;

  const typed = useSignal(inputValue(choices[0] ?? now.value + hourMs));
  const until = new Date(typed.value).getTime();
  const isInRange = until > now.value && until < now.value + maxExtensionMs;
  const problem = isInRange ? undefined : "Choose a time within the next 30 days.";

  // Work out what it takes to run until then: pausing the idle timeout, raising the time limit, deleting it later.
  const { isIdleAllowed: pausesIdleTimeout, ...change } = postpone(instance, run, until);
  const hasChange = !!(pausesIdleTimeout || change.max_duration_seconds || change.to_be_deleted_at);

  // Raising the time limit takes one request. A second one pauses the idle timeout and postpones the deletion.
  const keep = async () => {
    const { max_duration_seconds } = change;
    let notice = "";
    if (max_duration_seconds) notice = await update(instance, { max_duration_seconds });

    if (pausesIdleTimeout || change.to_be_deleted_at) {
      const request = api.POST("/berth/v1/instances/{id}/keep", {
        params: { path: { id: instance.id } },
        body: { until: new Date(until).toISOString() },
      });
      await bodyOf(request);
      notice ||= (await request).response.headers.get("X-Berth-Notice") ?? "";
    }

    onChange();

    // Throwing keeps the dialog open, so that the user sees the server's notice.
    if (notice) throw new ApiError(`Saved with a warning: ${notice}`, "conflict");
    toast(`Keeping ${instance.name} running until ${when(until)}`);
    onClose();
  };

  const rate = run?.rate_micro_usd_per_hour ?? 0;

  // The dialog can't postpone other stops, such as for a budget or a preemption, so it warns about them.
  const otherWarnings = (instance.warnings ?? []).filter(({ reason }) => !postponableReasons.includes(reason));
  const otherEnds = [...otherWarnings.map(({ ends_at }) => ends_at), instance.price?.paid_until];
  const unavoidableEnd = otherEnds.find((at) => at && Date.parse(at) < until);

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
          <input
            type="datetime-local"
            name="until"
            value={typed.value}
            onInput={(event) => (typed.value = event.currentTarget.value)}
          />
        </Field>
        {!problem && (
          <div class="stack">
            {pausesIdleTimeout && <p>The idle timeout is paused until then.</p>}
            {change.max_duration_seconds && (
              <p>The time limit increases to {span(change.max_duration_seconds * 1000)} for this and future runs.</p>
            )}
            {change.to_be_deleted_at && (
              <p>It will be deleted at that time instead of {when(instance.to_be_deleted_at)}.</p>
            )}
            {!hasChange && <p>No change needed. It can already run until then.</p>}
            {unavoidableEnd && (
              <p class="warn">
                It will still stop around {when(unavoidableEnd)} due to a budget, node issue, or preemption.
              </p>
            )}
            {rate > 0 && (
              <p>
                Running for another {span(until - now.value)} costs about{" "}
                <b>{money((rate * (until - now.value)) / hourMs)}</b>.
              </p>
            )}
          </div>
        )}
        <footer>
          <Action kind="primary" disabled={!!problem || !hasChange} run={keep}>
            Keep running
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
