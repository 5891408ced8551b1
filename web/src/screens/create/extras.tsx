// Options that most people leave as they are.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { api, listAll } from "../../api";
import { Field } from "../../components/controls";
import { useSecrets } from "../../data";
import { day } from "../../format";
import { useResource } from "../../live";
import { homeWorkspace, mayManage, me } from "../../me";
import type { ShareOnNode, Variable as TemplateVariable, Volume } from "../../model";
import { SetSecret } from "../people/secrets";
import { allOptions, linesOf, restarts, variablesOf } from "./draft";
import { Choice, type FormProps, Lines, OptionInput } from "./input";

const webAccess: [string, string][] = [
  ["", "You and workspace admins"],
  ["members", "All workspace members"],
  ["public", "Public (no sign-in)"],
];

/** The flags of the options that have an input of their own. */
const placed = ["image", "gpus", "gpu-fraction", "gpu-type", "cpus", "memory", "storage", "env", "secret", "share"];

export function Extras(form: FormProps) {
  const { draft, template, problem } = form;
  const isJob = draft.kind === "job";
  const workspace = draft.flags.workspace || homeWorkspace()?.slug || "default";
  const secrets = useSecrets(workspace);
  const selectSecret = (name: string) => {
    form.set({ secret: [...new Set([...linesOf(draft.flags.secret), name])].join("\n") });
    return secrets.refresh();
  };
  const shares = useResource(() => listAll<ShareOnNode>((page) => api.GET("/berth/v1/shares", { params: { query: page } })), []).value
    .value;
  const optional = variablesOf(template).filter(({ required }) => !required);
  const alsoPlaced = isJob ? ["max-duration"] : ["access web", "idle-timeout"];
  const restartChoices = Object.entries(restarts)
    .filter(([value]) => !isJob || value !== "always")
    .map(([value, { label }]): [string, string] => [value, label]);
  const others = allOptions.filter(({ flag }) => !placed.includes(flag) && !alsoPlaced.includes(flag));
  return (
    <>
      <Fold
        title="Environment, secrets, and storage"
        isUsed={["env", "secret", "share", "volume", "restart", "access web"].some((flag) => draft.flags[flag])}
        problem={problem("env", "secrets", "shares", "volume", "restart_policy", "web_access", "template.variables")}
      >
        <fieldset>
          {optional.map((variable) => (
            <Variable key={variable.name} form={form} variable={variable} />
          ))}
          <Choice form={form} name="restart" label="Restart policy" options={[["", "Default"], ...restartChoices]} />
          {!isJob && <Choice form={form} name="access web" label="Web app access" options={webAccess} />}
          <Volumes {...form} />
        </fieldset>
        <Lines
          form={form}
          name="env"
          label="Environment variables"
          placeholder={"WANDB_MODE=offline\nHF_HOME=/workspace/hf"}
          hint="One NAME=VALUE per line"
        />
        <Checks
          form={form}
          name="secret"
          label="Secrets"
          all={secrets.value.value}
          hint="Secrets are exposed as environment variables."
          none="No secrets yet. Use them for API tokens and passwords."
        >
          <SetSecret workspace={workspace} existing={secrets.value.value} onSaved={selectSecret} />
        </Checks>
        <Checks
          form={form}
          name="share"
          label="Shared directories"
          all={shares}
          hint="Mounted at /shares/NAME."
          none="No shared directories yet. An operator can add them for datasets and other common files."
        />
      </Fold>
      <Fold
        title="Advanced options"
        isUsed={others.some(({ flag }) => draft.flags[flag])}
        problem={problem(...others.map(({ path }) => path))}
      >
        <fieldset class="others">
          {others.map((option) => (
            <OptionInput key={option.flag} form={form} option={option} />
          ))}
        </fieldset>
      </Fold>
    </>
  );
}

/** Inputs that are hidden until they are used or have a problem. */
function Fold({
  title,
  isUsed,
  problem,
  children,
}: {
  title: string;
  isUsed: boolean;
  problem: string | undefined;
  children: ComponentChildren;
}) {
  const details = useRef<HTMLDetailsElement>(null);
  useLayoutEffect(() => {
    if (isUsed || problem) details.current!.open = true; // only the user closes the options, so that no input disappears while the user types
  }, [isUsed, problem]);
  return (
    <details ref={details}>
      <summary>{title}</summary>
      {children}
    </details>
  );
}

/** A variable of the template. */
export function Variable({ form, variable }: { form: FormProps; variable: TemplateVariable }) {
  const { name = "", description, options, type, required, generate } = variable;
  const value = form.draft.variables[name] ?? "";
  const set = (text: string) => form.set({}, { [name]: text });
  const standard = variable.default ?? (generate ? "generated" : "");
  return (
    <Field label={name.replaceAll("_", " ")} hint={description} problem={form.problem(`template.variables.${name}`)}>
      {options?.length ? (
        <select value={value} onChange={(event) => set(event.currentTarget.value)}>
          <option value="">{standard}</option>
          {options.map((option) => (
            <option key={option}>{option}</option>
          ))}
        </select>
      ) : (
        <input
          type={(type === "secret" ? "password" : "text") as "text"}
          autocomplete="off"
          required={required && type !== "public_key"} // the stored SSH keys of the user are enough
          placeholder={standard}
          value={value}
          onInput={(event) => set(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

interface ChecksProps {
  form: FormProps;
  name: "secret" | "share";
  label: string;
  all: { name: string }[] | undefined;
  hint: string;
  none: string;
  children?: ComponentChildren;
}

/** A checkbox for each item that a list can have. */
function Checks({ form, name, label, all = [], hint, none, children }: ChecksProps) {
  const chosen = linesOf(form.draft.flags[name]);
  const names = [...new Set([...all.map((item) => item.name), ...chosen])].sort();
  const toggle = (item: string) =>
    form.set({ [name]: (chosen.includes(item) ? chosen.filter((other) => other !== item) : [...chosen, item]).join("\n") });
  const problem = form.problem(`${name}s`);
  return (
    <fieldset class="checks">
      <legend>{label}</legend>
      {names.map((item) => (
        <label key={item} class="check">
          <input type="checkbox" checked={chosen.includes(item)} onChange={() => toggle(item)} />
          <code>{item}</code>
        </label>
      ))}
      {children}
      <small>{names.length ? hint : none}</small>
      {problem && <em role="alert">{problem}</em>}
    </fieldset>
  );
}

const canAttach = (volume: Volume) =>
  (volume.owner === me.value?.user || mayManage(volume.workspace)) && !volume.purging && !volume.shows_backup && volume.reason !== "volume_lost" && !volume.array;

/** The volumes of deleted instances, whose files the new instance can use. */
function Volumes(form: FormProps) {
  const workspace = form.draft.flags.workspace || undefined;
  const volumes = useResource(
    () => listAll<Volume>((page) => api.GET("/berth/v1/volumes", { params: { query: { workspace, detached: true, ...page } } })),
    [workspace],
  ).value.value;
  const detached = (volumes ?? []).filter(canAttach);
  if (!detached.length && !form.draft.flags.volume) return null;
  const options = detached.map(({ id, instance_name, updated_at }): [string, string] => [
    id,
    `${instance_name} (unused since ${day(updated_at)})`,
  ]);
  return <Choice form={form} name="volume" label="Reuse a volume" options={[["", "None"], ...options]} />;
}
