// The create form's inputs. Each one edits a flag in the draft and shows the server's error for it.
import type { ComponentChildren } from "preact";
import { Field } from "../../components/controls";
import type { Template } from "../../model";
import { allOptions, type Draft, type Option, spanPattern } from "./draft";

export interface FormProps {
  draft: Draft;
  set: (flags: Draft["flags"], variables?: Draft["variables"]) => void;
  template: Template | undefined;
  /** Returns the server's error for the first request field whose path starts with one of paths. */
  problem: (...paths: string[]) => string | undefined;
}

interface InputProps {
  form: FormProps;
  /** The flag that this input edits. */
  name: string;
  label: string;
  /** The request fields whose errors appear here. Defaults to the path of the flag's option, or else to name. */
  path?: string[];
  hint?: ComponentChildren;
  placeholder?: string;
}

/** Returns the props for an input and for the Field that wraps it. */
function bind({ form, name, label, path, hint, placeholder }: InputProps) {
  const paths = path ?? [allOptions.find(({ flag }) => flag === name)?.path ?? name];
  const value = form.draft.flags[name] ?? "";
  const onInput = (event: { currentTarget: { value: string } }) => form.set({ [name]: event.currentTarget.value });
  return { field: { label, hint, problem: form.problem(...paths) }, input: { name, value, placeholder, onInput } };
}

export function Text(props: InputProps & { required?: boolean; list?: string; pattern?: string }) {
  const { field, input } = bind(props);
  const { required, list, pattern } = props;
  return (
    <Field {...field}>
      <input type="text" {...{ required, list, pattern }} {...input} autocomplete="off" spellcheck={false} />
    </Field>
  );
}

export function NumberInput(props: InputProps & { step: string; min?: string }) {
  const { field, input } = bind(props);
  return (
    <Field {...field}>
      <input type="number" min={props.min ?? "0"} step={props.step} {...input} />
    </Field>
  );
}

export function Choice({ options, ...props }: InputProps & { options: [value: string, text: string][] }) {
  const { field, input } = bind(props);

  // Add the current value if it isn't one of the options, so that it still shows as selected.
  const isKnown = options.some(([option]) => option === input.value);
  const shown = isKnown ? options : [...options, [input.value, input.value]];

  return (
    <Field {...field}>
      <select {...input}>
        {shown.map(([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </Field>
  );
}

export function Lines(props: InputProps & { required?: boolean; rows?: number }) {
  const { field, input } = bind(props);
  return (
    <Field {...field}>
      <textarea class="mono" rows={props.rows ?? 3} {...input} required={props.required} spellcheck={false} />
    </Field>
  );
}

/** Renders the right kind of input for an option's type. */
export function OptionInput({ form, option }: { form: FormProps; option: Option }) {
  const { flag, type, unit, hint } = option;
  const words = flag.replaceAll("-", " ").replace("gpu", "GPU");
  const label = words[0].toUpperCase() + words.slice(1) + (unit === "MiB" ? " (GiB)" : "");
  const props = { form, name: flag, label, hint };

  if (option.words || type === "boolean") {
    const values = option.words ?? ["true", "false"];
    const choices = values.map((value): [string, string] => [value, value]);
    return <Choice {...props} options={[["", "Default"], ...choices]} />;
  }
  if (type === "array") return <Lines {...props} />;
  if (unit === "seconds") return <Text {...props} pattern={spanPattern} placeholder="e.g. 90m, 8h, 7d" />;
  if (type === "integer") return <NumberInput {...props} step={unit ? "any" : "1"} min="" />;
  return <Text {...props} />;
}
