// The Terminal tab, which opens a login shell in the instance's container.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { Segments } from "../../components/controls";
import { Empty } from "../../components/placeholders";
import type { Shell, ShellState } from "./shell";
import type { TabProps } from "./tab";

/** The on-screen keys, as pairs of label and the bytes to send. */
const keys = [
  ["Esc", "\x1b"],
  ["Tab", "\t"],
  ["↑", "\x1b[A"],
  ["↓", "\x1b[B"],
  ["←", "\x1b[D"],
  ["→", "\x1b[C"],
] as const;

/** The choices of shell, as pairs of number and label. The server keeps four for each user and instance. */
const shellChoices: [number, string][] = [
  [1, "Shell 1"],
  [2, "2"],
  [3, "3"],
  [4, "4"],
];

/** The tab's contents. The shell runs in the container, so it keeps running after the page is closed. */
export function Terminal({ instance }: TabProps) {
  const isRunning = instance.status === "RUNNING";

  // Once the terminal has been shown, keep its output on screen even if the instance stops.
  const wasRunning = useRef(false);
  if (isRunning) wasRunning.current = true;

  // Session storage lets each browser window remember its own shell.
  const storageKey = `terminal ${instance.id}`;
  const number = useSignal(Number(sessionStorage.getItem(storageKey)) || 1);
  const choose = (chosen: number) => {
    number.value = chosen;
    sessionStorage.setItem(storageKey, String(chosen));
  };

  if (!wasRunning.current) return <Empty>The terminal is available while {instance.name} is running.</Empty>;
  return <Emulator instance={instance} isRunning={isRunning} number={number.value} onNumber={choose} />;
}

const statusTexts = {
  connecting: "Connecting…",
  open: "Your shell keeps running if you close this page.",
  lost: "Connection lost. Your shell is still running. Reconnecting…",
  moved: "This shell is open in another window.",
};

// A ShellState is either a key of statusTexts, or { ended: message } once the shell has ended.
const kindOf = (state: ShellState) => (typeof state === "string" ? state : "ended");
const textOf = (state: ShellState) => (typeof state === "string" ? statusTexts[state] : state.ended);

interface EmulatorProps extends Pick<TabProps, "instance"> {
  isRunning: boolean;
  /** Which of the user's shells to show, from 1 to 4. */
  number: number;
  onNumber: (number: number) => void;
}

function Emulator({ instance, isRunning, number, onNumber }: EmulatorProps) {
  const box = useRef<HTMLDivElement>(null);
  const shell = useRef<Shell | undefined>(undefined);
  const state = useSignal<ShellState>("connecting");
  const hasControl = useSignal(false); // whether the on-screen Ctrl key is pressed

  // Load the emulator on demand, and attach it to the chosen shell.
  useEffect(() => {
    let isCanceled = false;
    state.value = "connecting";

    import("./shell").then(
      ({ openShell }) => {
        if (isCanceled) return;
        shell.current = openShell(box.current!, instance.id, number, {
          onState: (next) => (state.value = next),
          onInput: () => (hasControl.value = false),
        });
      },
      () => (state.value = { ended: "Couldn't load the terminal. Check your connection and reload." }),
    );

    return () => {
      isCanceled = true;
      shell.current?.close();
      shell.current = undefined;
    };
  }, [instance.id, number]);

  const toggleControl = () => {
    hasControl.value = !hasControl.value;
    shell.current?.setControl(hasControl.value);
  };

  const kind = kindOf(state.value);
  const status = !isRunning && kind !== "open" ? `${instance.name} isn't running.` : textOf(state.value);

  const connect = () => shell.current?.connect();
  const end = () => shell.current?.end();
  const buttonFor = () => {
    switch (kind) {
      case "moved":
        return { label: "Use here", isEnabled: isRunning, onClick: connect };
      case "ended":
        return { label: "New shell", isEnabled: isRunning, onClick: connect };
      default:
        return { label: "Close shell", isEnabled: kind === "open", onClick: end };
    }
  };
  const button = buttonFor();

  return (
    <div class="terminal-frame" data-state={kind}>
      <div class="terminal-bar">
        <Segments label="Shell sessions" options={shellChoices} value={number} onChange={onNumber} />
        <span role="status">{status}</span>
        <button type="button" disabled={!button.isEnabled} onClick={button.onClick}>
          {button.label}
        </button>
      </div>
      <div class="terminal-screen">
        <div ref={box} />
      </div>
      <small class="terminal-hint">{clipboardHint}</small>
      <Keys
        onKey={(sequence) => shell.current?.type(sequence)}
        hasControl={hasControl.value}
        onControl={toggleControl}
      />
    </div>
  );
}

const isMac = /Mac/.test(navigator.platform);
const clipboardHint = isMac ? "⌘C to copy, ⌘V to paste" : "Ctrl+C to copy a selection, Ctrl+Shift+V to paste";

interface KeysProps {
  onKey: (sequence: string) => void;
  hasControl: boolean;
  onControl: () => void;
}

/** On-screen buttons for the keys that phone keyboards lack. */
const Keys = ({ onKey, hasControl, onControl }: KeysProps) => (
  <div class="terminal-keys">
    {keys.map(([name, sequence]) => (
      <button key={name} type="button" aria-label={`${name} key`} onClick={() => onKey(sequence)}>
        {name}
      </button>
    ))}
    <button type="button" aria-pressed={hasControl} onClick={onControl}>
      Ctrl
    </button>
  </div>
);
