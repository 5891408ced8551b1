// The create form's template picker.
import type { Template } from "../../model";
import { setQuery } from "../../router";
import type { FormProps } from "./input";

/** Renders the parts of text that are between backticks as code. */
function withCodeSpans(text: string | undefined) {
  return text?.split("`").map((part, index) => {
    const isCode = index % 2 === 1;
    return isCode ? <code key={index}>{part}</code> : part;
  });
}

export function Templates({ draft, set, templates }: FormProps & { templates: Template[] }) {
  const select = (template: string) => {
    set({ template });
    setQuery({ template });
  };

  return (
    <fieldset class="templates">
      <legend>Template</legend>
      {templates.map(({ name, description }) => (
        <label key={name}>
          <input
            type="radio"
            name="template"
            value={name}
            checked={name === draft.flags.template}
            onChange={() => select(name)}
          />
          <strong>{name}</strong>
          <small>{withCodeSpans(description)}</small>
        </label>
      ))}
    </fieldset>
  );
}
