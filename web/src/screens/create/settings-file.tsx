// Tells the user that the job form ignores berth.yaml, and offers the CLI in a notebook instead. The file's rules
// depend on flags, approvals and local files, so only the CLI interprets it.
import { quote } from "../../commands";
import { Action } from "../../components/controls";
import { HelpLink } from "../../components/help-link";
import { update } from "../../components/settings";
import type { Instance } from "../../model";
import { href } from "../../router";
import { suggestInput } from "../instance/suggested-input";
import { preset } from "./saved-draft";

export const settingsFile = "berth.yaml";

interface NoticeProps {
  /** The instance that has the code, or undefined if the code is on the user's computer. */
  instance: Instance | undefined;
  /** The code's directory. */
  path: string;
  /** Called after the instance has been changed. */
  onChange: () => void;
}

export function SettingsFileNotice({ instance, path, onChange }: NoticeProps) {
  const where = instance?.name ?? "this folder, or upload the folder to a notebook and run it there";

  return (
    <div class="stack settings-file" role="note">
      <p>
        <b class="warn">This form ignores {settingsFile}</b>, including its image, setup, and tasks. To use it, run{" "}
        <code>berth run</code> in {where}. <HelpLink to="users/web-ui#use-berthyaml-from-the-browser" />
      </p>
      {instance ? <TerminalOffer instance={instance} path={path} onChange={onChange} /> : <NotebookOffer />}
    </div>
  );
}

const NotebookOffer = () => (
  <div>
    <a class="button small" href={href("create")} onClick={() => preset("interactive", { api: "jobs", gpus: "0" })}>
      Start a notebook
    </a>
  </div>
);

function TerminalOffer({ instance, path, onChange }: NoticeProps & { instance: Instance }) {
  if (instance.api !== "jobs") {
    return (
      <p>
        {instance.name} isn't allowed to submit jobs yet.{" "}
        <Action small run={() => update(instance, { api: "jobs" }).then(onChange)}>
          Allow jobs
        </Action>
      </p>
    );
  }

  const needsRestart = instance.next_start?.some(({ flag }) => flag === "api");
  const suggest = () => suggestInput(instance.id, `cd ${quote(path)} && berth run `);
  return (
    <div class="buttons">
      <a class="button small" href={href(`instances/${instance.id}?tab=terminal`)} onClick={suggest}>
        Open terminal
      </a>
      {needsRestart && <span>Restart {instance.name} first, so that it can submit jobs.</span>}
    </div>
  );
}
