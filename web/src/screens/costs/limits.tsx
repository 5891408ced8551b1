// Dialogs for editing the limits of a workspace or the cluster.
import { useSignal } from "@preact/signals";
import { ApiError, api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Action, Dialog, Field } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Failure } from "../../components/placeholders";
import { clusterLimits, workspaceLimits } from "../../forms.gen.json";
import { useResource } from "../../live";
import { me } from "../../me";
import type { Cluster } from "../../model";
import { amountText, parseAmount } from "./amount";

/** Describes one limit. The build generates these from the OpenAPI document. */
interface Limit {
  /** The field's name in requests and responses. */
  name: string;
  title: string;
  hint: string;
  /** The CLI flag that sets the limit. */
  flag: string;
  /** Whether only cluster admins can change the limit. */
  isForAdmins: boolean;
  isMoney: boolean;
  /** Whether the value is a duration. It's stored in seconds, and typed in hours or as minutes, such as "20m". */
  isTime: boolean;
  /** Whether the value is an entitlement rather than a cap, so that an empty value means "none", not "unlimited". */
  isGrant: boolean;
}

/** The values of limits, keyed by name. Null and undefined mean that the limit isn't set. */
type Values = Record<string, unknown>;

// Durations, in seconds.
const minute = 60;
const quarterHour = 15 * minute;
const hour = 60 * minute;

/** Formats a limit's current value for its input. A duration is in hours if it's a multiple of 15 minutes. */
function textOf({ name, isMoney, isTime }: Limit, values: Values) {
  const value = values[name] as number | undefined;
  if (isTime && value) {
    if (value % quarterHour === 0) return String(value / hour);

    const minutes = Number((value / minute).toFixed(2));
    return `${minutes}m`;
  }

  return isMoney ? amountText(value) : String(value ?? "");
}

function labelOf({ title, isMoney, isTime }: Limit): string {
  if (isMoney) return `${title} (USD)`;
  if (isTime) return `${title} (hours)`;
  return title;
}

/** Parses what the user typed for a limit. Empty text becomes null, which removes the limit. */
function parseLimit({ title, isMoney, isTime }: Limit, text: string): number | null {
  const trimmed = text.trim();
  if (!trimmed) return null;

  const invalid = (expected: string) => new ApiError(`${title}: enter ${expected} (got "${text}")`, "invalid");

  if (isTime) {
    const match = /^(\d{1,6}(?:\.\d+)?) ?(m|min)?$/.exec(trimmed);
    if (!match) throw invalid("hours or minutes, e.g. 2 or 20m");

    const [, number, minutesSuffix] = match;
    return Math.round(Number(number) * (minutesSuffix ? minute : hour));
  }

  if (isMoney) {
    const amount = parseAmount(text);
    if (amount === undefined) throw invalid("an amount, e.g. 12.50");
    return amount;
  }

  if (!/^\d{1,9}$/.test(trimmed)) throw invalid("a whole number");
  return Number(trimmed);
}

/** Returns the CLI flag that sets a limit to what the user typed. */
function flagOf({ flag, isTime }: Limit, text: string): string {
  let value = text.trim();
  if (isTime) {
    // The CLI needs a unit: "2" becomes "2h", and "20 min" becomes "20m".
    value = value.replace(/\d$/, "$&h").replace(/ ?m(in)?$/, "m");
  }
  return `--${flag} ${quote(value || "none")}`;
}

/** Sorts budgets before other limits, and then by title. */
function moneyFirst(a: Limit, b: Limit): number {
  if (a.isMoney !== b.isMoney) return a.isMoney ? -1 : 1;
  return a.title.localeCompare(b.title);
}

interface LimitsProps {
  onClose: () => void;
  onSaved: () => Promise<void>;
}

/** The dialog for the limits of the workspace with the given ID. */
export function WorkspaceLimits({ id, onClose, onSaved }: LimitsProps & { id: string }) {
  const params = { params: { path: { id } } };
  const workspace = useResource(() => bodyOf(api.GET("/berth/v1/workspaces/{id}", params)), [id]);
  const current = workspace.value.value;

  const save = async (limits: object) => {
    await bodyOf(api.PATCH("/berth/v1/workspaces/{id}", { ...params, body: { limits } }));
    await onSaved();
  };

  return (
    <Dialog title={`Limits for ${current?.slug ?? "this workspace"}`} onClose={onClose}>
      <Failure error={workspace.error.value} />
      {current && (
        <Form
          limits={workspaceLimits}
          values={current.limits}
          command={`berth workspace set ${quote(current.slug)}`}
          save={save}
          onClose={onClose}
        />
      )}
    </Dialog>
  );
}

/** The dialog for the limits that apply to all workspaces combined. */
export function ClusterLimits({ cluster, onClose, onSaved }: LimitsProps & { cluster: Cluster }) {
  const save = async (limits: object) => {
    await bodyOf(api.PATCH("/berth/v1/cluster", { body: { limits } }));
    await onSaved();
  };

  return (
    <Dialog title="Cluster limits" onClose={onClose}>
      <Form
        limits={clusterLimits}
        values={cluster.limits}
        command="berth admin cluster set"
        save={save}
        onClose={onClose}
      />
    </Dialog>
  );
}

interface FormProps {
  limits: Limit[];
  values: Values;
  /** The equivalent CLI command, without its flags. */
  command: string;
  save: (changes: object) => Promise<void>;
  onClose: () => void;
}

function Form({ limits, values, command, save, onClose }: FormProps) {
  // The text of the inputs that the user has changed, keyed by the limit's name.
  const typed = useSignal<Record<string, string>>({});
  const setText = (limit: Limit, text: string) => {
    typed.value = { ...typed.value, [limit.name]: text };
  };

  const editable = limits.filter((limit) => !limit.isForAdmins || me.value?.cluster_admin).sort(moneyFirst);
  const changed = limits.filter(({ name }) => name in typed.value);
  const flags = changed.map((limit) => flagOf(limit, typed.value[limit.name]));

  const submit = async () => {
    const changes = changed.map((limit) => [limit.name, parseLimit(limit, typed.value[limit.name])]);
    await save(Object.fromEntries(changes));
    onClose();
  };

  return (
    <div class="content costs-form">
      <p>
        When a budget runs out, the runs it covers are stopped (files are kept). Time limits stop a run after a warning.
        Other limits only affect new runs, which wait in the queue.
      </p>
      {editable.map((limit) => (
        <Field key={limit.name} label={labelOf(limit)} hint={limit.hint}>
          <input
            inputMode="decimal"
            placeholder={limit.isGrant ? "none" : "unlimited"}
            value={typed.value[limit.name] ?? textOf(limit, values)}
            onInput={(event) => setText(limit, event.currentTarget.value)}
          />
        </Field>
      ))}
      <footer>
        {changed.length > 0 && <CopyLine text={`${command} ${flags.join(" ")}`} />}
        <Action kind="primary" disabled={!changed.length} run={submit}>
          Save
        </Action>
      </footer>
    </div>
  );
}
