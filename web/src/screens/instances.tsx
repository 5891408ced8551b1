// The screens below /ui/instances and /ui/jobs: a list, or a single instance.
import { path } from "../router";
import { InstanceScreen } from "./instance";
import { List } from "./instances/list";

/** Returns a screen component. It shows one instance if the path includes an ID, or else all instances of a kind. */
function screenOf(kind: "interactive" | "job") {
  return () => {
    const id = path.value[1];
    return id ? <InstanceScreen id={id} /> : <List kind={kind} />;
  };
}

export const Instances = screenOf("interactive");
export const Jobs = screenOf("job");
