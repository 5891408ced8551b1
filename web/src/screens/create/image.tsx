// The image of a new instance. The field suggests the images that the hosts have already.
import { api, listAll } from "../../api";
import { useResource } from "../../live";
import type { ImageOnNode } from "../../model";
import { type FormProps, Text } from "./input";

export function Image(form: FormProps) {
  const { template } = form;
  const images = useResource(() => listAll<ImageOnNode>((page) => api.GET("/berth/v1/images", { params: { query: page } })), []).value
    .value;
  const names = new Set(images?.map(({ reference }) => reference));
  const variable = template?.variables?.find(({ name }) => template.image === `\${${name}}`);
  return (
    <div class="wide">
      <Text
        form={form}
        name="image"
        label="Image"
        path={["image", "template.image", "template.variables.image"]}
        list="images"
        required={variable?.required}
        placeholder={variable ? variable.default || "pytorch/pytorch" : template?.image}
      />
      <datalist id="images">
        {[...names].map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </div>
  );
}
