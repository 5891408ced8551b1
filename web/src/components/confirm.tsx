// A button for a change that can't be undone.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { Action, Dialog } from "./controls";
import { Command } from "./copy";

interface ConfirmProps {
  /** What the button says, such as "Remove". */
  text: string;
  /** The question, such as "Remove anna?". */
  title: string;
  /** What the change does. */
  children: ComponentChildren;
  /** The command that does the same. */
  command?: string;
  run: () => Promise<unknown>;
}

/** A button that first says what the change does. */
export function Confirm({ text, title, children, command, run }: ConfirmProps) {
  const isOpen = useSignal(false);
  const change = async () => {
    await run();
    isOpen.value = false;
  };
  return (
    <>
      <button type="button" onClick={() => (isOpen.value = true)}>
        {text}
      </button>
      {isOpen.value && (
        <Dialog title={title} onClose={() => (isOpen.value = false)}>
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
