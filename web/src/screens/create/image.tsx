// The image of a new instance. The field suggests the images on the nodes that the user may run.
import { api, listAll } from "../../api";
import { useResource } from "../../live";
import { findWorkspace, homeWorkspace, me } from "../../me";
import type { ImageOnNode, Template } from "../../model";
import { type FormProps, Text } from "./input";

const imageVariableOf = (template: Template | undefined) => template?.variables?.find(({ name }) => template.image === `\${${name}}`);

export const defaultImageOf = (template: Template | undefined) => (imageVariableOf(template) ?? { default: template?.image }).default;

export function Image(form: FormProps) {
  const { template } = form;
  const images = useResource(() => listAll<ImageOnNode>((page) => api.GET("/berth/v1/images", { params: { query: page } })), []).value
    .value;
  const chosen = findWorkspace(form.draft.flags.workspace) ?? homeWorkspace();
  const usable = images?.filter(({ workspace, owner }) => (!workspace || workspace === chosen?.id) && (!owner || owner === me.value?.user));
  const names = new Set(usable?.map(({ reference }) => reference));
  return (
    <div class="wide">
      <Text
        form={form}
        name="image"
        label="Image"
        path={["image", "template.image", "template.variables.image"]}
        list="images"
        required={imageVariableOf(template)?.required}
        placeholder={template && (defaultImageOf(template) || "pytorch/pytorch")}
      />
      <datalist id="images">
        {[...names].map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </div>
  );
}
