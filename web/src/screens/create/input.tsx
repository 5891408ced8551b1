// The create form's inputs. The form's state is a draft, which holds each input's text under the name of the
// equivalent CLI flag. Each input edits one flag, and shows the server's error for the matching request field.
import type { ComponentChildren } from "preact";
import { Field } from "../../components/controls";
import type { Template } from "../../model";
import { allOptions, type Draft, type Option, spanPattern } from "./draft";
import { optionLabels, valueLabels } from "./option-labels";

/** The state that all parts of the form share. */
export interface FormProps {
  draft: Draft;
  /** Merges the given flags and template variables into the draft. */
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
  /**
   * The request fields whose errors appear here, such as resources.gpu_count. The default is the field that allOptions
   * lists for this flag, or the flag's own name if it isn't listed.
   */
  path?: string[];
  hint?: ComponentChildren;
  placeholder?: string;
}

/** Returns the props for an input and for the Field that wraps it. */
function bind({ form, name, label, path, hint, placeholder }: InputProps) {
  const option = allOptions.find(({ flag }) => flag === name);
  const paths = path ?? [option?.path ?? name];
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

/** An empty min attribute sets no lower bound. */
const noMinimum = "";

/** A numeric input. min defaults to 0. Set min to noMinimum to allow negative numbers too. */
export function NumberInput(props: InputProps & { step: string; min?: string }) {
  const { field, input } = bind(props);
  return (
    <Field {...field}>
      <input type="number" min={props.min ?? "0"} step={props.step} {...input} />
    </Field>
  );
}

/** A dropdown. */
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

/** A multiline text input. */
export function Lines(props: InputProps & { required?: boolean; rows?: number }) {
  const { field, input } = bind(props);
  return (
    <Field {...field}>
      <textarea class="mono" rows={props.rows ?? 3} {...input} required={props.required} spellcheck={false} />
    </Field>
  );
}

/** Renders an input that suits the option's type. An option is a setting generated from the API's schema. */
export function OptionInput({ form, option }: { form: FormProps; option: Option }) {
  const { flag, type, unit, hint, words: enumValues } = option;

  const props = { form, name: flag, label: optionLabels[flag], hint: hint[0].toUpperCase() + hint.slice(1) };

  if (enumValues || type === "boolean") {
    const values = enumValues ?? ["true", "false"];
    const choices = values.map((value): [string, string] => [value, valueLabels[value]]);
    return <Choice {...props} options={[["", "Default"], ...choices]} />;
  }
  if (type === "array") return <Lines {...props} />;
  if (unit === "seconds") return <Text {...props} pattern={spanPattern} placeholder="e.g. 90m, 8h, 7d" />;
  if (type === "integer") {
    // A value with a unit is converted before it's sent, so it may be fractional, as in 1.5 GiB.
    return <NumberInput {...props} step={unit ? "any" : "1"} min={noMinimum} />;
  }
  return <Text {...props} />;
}
