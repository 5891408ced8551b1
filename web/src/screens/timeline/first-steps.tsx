// Three ways to begin, for a cluster in which nothing has run.
import { CopyLine } from "../../components/copy";
import { mayManageCluster, me } from "../../me";
import { href } from "../../router";

export function FirstSteps({ hasGpus }: { hasGpus: boolean }) {
  if (!me.value || me.value.read_only) return null;
  return (
    <ul class="starts">
      <li>
        <h2>Open a notebook</h2>
        <p>Jupyter{hasGpus && " with a GPU"}, in your browser.</p>
        <a class="button" href={href("create?template=jupyter-notebook")}>
          New notebook
        </a>
      </li>
      <li>
        <h2>Run a command</h2>
        <p>A job waits for room, and keeps its results.</p>
        <CopyLine text={`berth run hello --image python:3 --gpus ${hasGpus ? 1 : 0} -- python -V`} />
      </li>
      {mayManageCluster() && (
        <li>
          <h2>Add people and nodes</h2>
          <p>Each needs one command.</p>
          <a class="button" href={href("people")}>
            Invite somebody
          </a>{" "}
          <a class="button" href={href("nodes")}>
            Add a node
          </a>
        </li>
      )}
    </ul>
  );
}
