// A button for a change that can't be undone.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { Action, Dialog } from "./controls";
import { Command } from "./copy";

interface ConfirmProps {
  /** The button's label, such as "Remove". */
  text: string;
  /** The question, such as "Remove anna?". Without its question mark, it also labels the button that confirms. */
  title: string;
  /** An explanation of what will happen. */
  children: ComponentChildren;
  /** The equivalent CLI command. */
  command?: string;
  /** Makes the change. */
  run: () => Promise<unknown>;
}

/** A button that asks for confirmation in a dialog before it makes the change. */
export function Confirm({ text, title, children, command, run }: ConfirmProps) {
  const open = useSignal(false);
  const change = async () => {
    await run();
    open.value = false;
  };

  return (
    <>
      <button type="button" onClick={() => (open.value = true)}>
        {text}
      </button>
      {open.value && (
        <Dialog title={title} onClose={() => (open.value = false)}>
          <div class="content">
            <p>{children}</p>
            <footer>
              {command && <Command text={command} />}
              <Action kind="danger" run={change}>
                {title.replace("?", "")}
              </Action>
            </footer>
          </div>
        </Dialog>
      )}
    </>
  );
}
