// Windows that change the limits of a workspace and of the cluster.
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

/** A limit, as the API document describes it. The build writes the lists of limits. */
interface Limit {
  /** Name of the field in requests and answers. */
  name: string;
  title: string;
  hint: string;
  /** Option of the command that sets the limit. */
  flag: string;
  isForAdmins: boolean;
  isMoney: boolean;
  /** The value is in seconds, and is typed in hours, or as "20 min". */
  isTime: boolean;
  /** The value gives something to the workspace, so no value means nothing. */
  isGrant: boolean;
}

/** Limits by name. Null and undefined: there is no limit. */
type Values = Record<string, unknown>;

function textOf({ name, isMoney, isTime }: Limit, values: Values) {
  const value = values[name] as number | undefined;
  if (isTime && value) return value % 900 ? `${+(value / 60).toFixed(2)}m` : String(value / 3600);
  return isMoney ? amountText(value) : String(value ?? "");
}

const labelOf = ({ title, isMoney, isTime }: Limit) => title + (isMoney ? " (USD)" : isTime ? " (hours)" : "");

/** Returns what somebody has typed as the value of a limit; null removes the limit. */
function parseLimit({ title, isMoney, isTime }: Limit, text: string): number | null {
  if (!text.trim()) return null;
  if (isTime) {
    const [, number, minutes] = /^(\d{1,6}(?:\.\d+)?) ?(m|min)?$/.exec(text.trim()) ?? [];
    if (!number) throw new ApiError(`${title}: enter hours or minutes, e.g. 2 or 20m (got "${text}")`, "invalid");
    return Math.round(Number(number) * (minutes ? 60 : 3600));
  }
  const value = isMoney ? parseAmount(text) : /^\d{1,9}$/.test(text.trim()) ? Number(text) : undefined;
  if (value === undefined)
    throw new ApiError(`${title}: enter ${isMoney ? "an amount, e.g. 12.50" : "a whole number"} (got "${text}")`, "invalid");
  return value;
}

interface LimitsProps {
  onClose: () => void;
  onSaved: () => Promise<void>;
}

/** The limits of a workspace, given by its id. */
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

/** The limits of all workspaces together. */
export function ClusterLimits({ cluster, onClose, onSaved }: LimitsProps & { cluster: Cluster }) {
  const save = async (limits: object) => {
    await bodyOf(api.PATCH("/berth/v1/cluster", { body: { limits } }));
    await onSaved();
  };
  return (
    <Dialog title="Cluster limits" onClose={onClose}>
      <Form limits={clusterLimits} values={cluster.limits} command="berth admin cluster set" save={save} onClose={onClose} />
    </Dialog>
  );
}

interface FormProps {
  limits: Limit[];
  values: Values;
  /** The command that does the same, without its options. */
  command: string;
  save: (changes: object) => Promise<void>;
  onClose: () => void;
}

function Form({ limits, values, command, save, onClose }: FormProps) {
  const typed = useSignal<Record<string, string>>({});
  const changed = limits.filter(({ name }) => name in typed.value);
  const options = changed.map(({ name, flag, isTime }) => {
    const text = typed.value[name].trim();
    return `--${flag} ${quote((isTime ? text.replace(/\d$/, "$&h").replace(/ ?m(in)?$/, "m") : text) || "none")}`;
  });
  const submit = async () => {
    await save(Object.fromEntries(changed.map((limit) => [limit.name, parseLimit(limit, typed.value[limit.name])])));
    onClose();
  };
  return (
    <div class="content costs-form">
      <p>
        When a budget runs out, the runs it covers are stopped (files are kept). Time limits stop a run after a warning. Other limits
        only affect new runs, which wait in the queue.
      </p>
      {limits
        .filter((limit) => !limit.isForAdmins || me.value?.cluster_admin)
        .sort((a, b) => +b.isMoney - +a.isMoney || a.title.localeCompare(b.title))
        .map((limit) => (
          <Field key={limit.name} label={labelOf(limit)} hint={limit.hint}>
            <input
              inputMode="decimal"
              placeholder={limit.isGrant ? "none" : "unlimited"}
              value={typed.value[limit.name] ?? textOf(limit, values)}
              onInput={(event) => (typed.value = { ...typed.value, [limit.name]: event.currentTarget.value })}
            />
          </Field>
        ))}
      <footer>
        {changed.length > 0 && <CopyLine text={`${command} ${options.join(" ")}`} />}
        <Action kind="primary" disabled={!changed.length} run={submit}>
          Save
        </Action>
      </footer>
    </div>
  );
}
