// Inputs of the form that know their value, their setter and the server's message about them.
import type { ComponentChildren } from "preact";
import { Field } from "../../components/controls";
import type { Template } from "../../model";
import { allOptions, type Draft, type Option, spanPattern } from "./draft";

export interface FormProps {
  draft: Draft;
  set: (flags: Draft["flags"], variables?: Draft["variables"]) => void;
  template: Template | undefined;
  /** Returns what the server has said about a field, given by the beginning of its path in the request. */
  problem: (...paths: string[]) => string | undefined;
}

interface InputProps {
  form: FormProps;
  /** The flag of the value. */
  name: string;
  label: string;
  /** The fields of the request; default: that of the option with the flag, or the name. */
  path?: string[];
  hint?: ComponentChildren;
  placeholder?: string;
}

/** The properties of an input that depend on the draft, and those of the field around the input. */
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
  const isKnown = options.some(([option]) => option === input.value);
  return (
    <Field {...field}>
      <select {...input}>
        {(isKnown ? options : [...options, [input.value, input.value]]).map(([option, text]) => (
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

/** The input that suits the type of an option. */
export function OptionInput({ form, option }: { form: FormProps; option: Option }) {
  const { flag, type, unit, hint } = option;
  const words = flag.replaceAll("-", " ").replace("gpu", "GPU");
  const label = words[0].toUpperCase() + words.slice(1) + (unit === "MiB" ? " (GiB)" : "");
  const props = { form, name: flag, label, hint };
  if (option.words || type === "boolean") {
    return (
      <Choice
        {...props}
        options={[["", "Default"], ...(option.words ?? ["true", "false"]).map((word): [string, string] => [word, word])]}
      />
    );
  }
  if (type === "array") return <Lines {...props} />;
  if (unit === "seconds") return <Text {...props} pattern={spanPattern} placeholder="e.g. 90m, 8h, 7d" />;
  return type === "integer" ? <NumberInput {...props} step={unit ? "any" : "1"} min="" /> : <Text {...props} />;
}
