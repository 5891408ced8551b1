// Building blocks for the items in the home screen's "Needs attention" list.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { Dialog } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { isPlainCommand, withAdvice } from "../../format";
import { sumOf } from "../../lists";

interface AttentionItemProps {
  /** The icon in front of the text. */
  sign: ComponentChildren;
  action?: ComponentChildren;
  children: ComponentChildren;
}

export function AttentionItem({ sign, action, children }: AttentionItemProps) {
  return (
    <li>
      {sign}
      <p>{children}</p>
      <div>{action}</div>
    </li>
  );
}

/** A button that opens a dialog. */
export function DialogButton({ text, title, children }: { text: string; title: string; children: ComponentChildren }) {
  const isOpen = useSignal(false);
  return (
    <>
      <button type="button" class="small" onClick={() => (isOpen.value = true)}>
        {text}
      </button>
      {isOpen.value && (
        <Dialog title={title} onClose={() => (isOpen.value = false)}>
          <div class="content">{children}</div>
        </Dialog>
      )}
    </>
  );
}

interface AdviceProps {
  message: string;
  cause?: string;
  advice?: string;
  command?: string;
  /** The line to offer for copying if command is missing or isn't a plain command. */
  more?: string;
}

/** Shows a message with its advice, followed by a command to copy. */
export function Advice({ command, more, ...parts }: AdviceProps) {
  const line = isPlainCommand(command) ? command : more;

  // The command is shown on its own line, so remove it from the end of the text, unless that would leave no text.
  let text = withAdvice(parts);
  if (command && line === command && text.endsWith(command)) {
    text = text.slice(0, -command.length).trimEnd() || text;
  }

  return (
    <>
      <p class="reason">{capitalize(text)}</p>
      {line && <CopyLine text={line} />}
    </>
  );
}

export const capitalize = (text: string) => `${text[0].toUpperCase()}${text.slice(1)}`;

export const countGpus = (items: { gpus: number[] }[]) => sumOf(items, ({ gpus }) => gpus.length);
