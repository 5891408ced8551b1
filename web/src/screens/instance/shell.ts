// The terminal emulator (xterm.js) and its connection. This file is loaded when the first terminal opens.
//
// The shell runs in a persistent terminal that outlives the connection, as in tmux. Each new connection starts with a
// replay of the earlier output. The container reports its state with marks, which are escape sequences in the output:
// - "replayed" means that the replay is complete.
// - "moved" means that another window has taken over the terminal.
// - "ended;CODE" means that the shell exited with that code.
import { FitAddon } from "@xterm/addon-fit";
import { type ITheme, Terminal } from "@xterm/xterm";
import { shellCommand } from "../../commands";
import { type End, openTerminal, type Process } from "../../exec";
import { takeSuggestedInput } from "./suggested-input";

export interface Shell {
  /** Reattaches to the terminal, or opens a new shell if the last one has exited. */
  connect: () => void;
  /** Ends the shell and its foreground processes. */
  end: () => void;
  /** Sends keystrokes, such as the escape sequence for an arrow key. */
  type: (keys: string) => void;
  /** Makes the next typed letter a control character, for keyboards without a control key. */
  setControl: (isOn: boolean) => void;
  /** Disconnects. The shell keeps running in the container. */
  close: () => void;
}

/**
 * The state of the connection. "lost" means that the page is reconnecting automatically. "moved" means that another
 * window has taken over the terminal. Once the shell is gone, ended holds a message for the user.
 */
export type ShellState = "connecting" | "open" | "lost" | "moved" | { ended: string };

interface Handlers {
  onState: (state: ShellState) => void;
  onInput: () => void;
}

// This is the same command that "berth shell" runs.
const loginShell = shellCommand("-l");
const env = [
  { name: "TERM", value: "xterm-256color" },
  { name: "COLORTERM", value: "truecolor" },
];

/** Returns the character that Ctrl plus a letter sends, which is the low five bits of the letter's ASCII code. */
function controlCharacter(letter: string): string {
  const code = letter.toUpperCase().charCodeAt(0);
  return String.fromCharCode(code & 0x1f);
}

/** Opens an emulator in box, and attaches it to the user's persistent terminal with the given number. */
export function openShell(box: HTMLElement, instance: string, number: number, handlers: Handlers): Shell {
  const terminal = new Terminal({
    scrollback: 10_000,
    fontSize: 13,
    fontFamily: 'ui-monospace, "SF Mono", Menlo, Consolas, monospace',
    theme: themeOf(box),
    cursorBlink: true,
  });
  const stopFitting = fitInto(box, terminal);
  const connection = keepConnected(terminal, instance, number, handlers.onState);

  let hasControl = false; // whether the on-screen Ctrl key applies to the next keystroke
  const type = (keys: string) => {
    const input = hasControl && keys.length === 1 ? controlCharacter(keys) : keys;
    connection.write(new TextEncoder().encode(input));
    hasControl = false;
    handlers.onInput();
  };
  terminal.onData(type);
  terminal.onBinary((keys) => connection.write(Uint8Array.from(keys, (key) => key.charCodeAt(0))));
  terminal.attachCustomKeyEventHandler((event) => {
    // Returning false stops xterm.js from sending the key to the shell.
    const copied = copySelection(terminal, event);
    return !copied;
  });

  const stopTheme = followTheme(() => {
    terminal.options.theme = themeOf(box);
  });

  const connect = () => {
    handlers.onState("connecting");
    connection.connect();
    terminal.focus();
  };
  connect();

  return {
    connect,
    end: connection.end,
    type: (keys) => {
      type(keys);
      terminal.focus();
    },
    setControl: (isOn) => {
      hasControl = isOn;
      terminal.focus();
    },
    close: () => {
      stopTheme();
      stopFitting();
      connection.close();
      terminal.dispose();
    },
  };
}

/** berth's helper program in the container sends marks as OSC escape sequences with this number. */
const markCommand = 7180;

const firstRetryMs = 250;
const maxRetryMs = 5000;

const leaveAlternateScreen = "\x1b[?1049l";
const resetStyleAndShowCursor = "\x1b[0m\x1b[?25h";
const resetTerminal = "\x18\x1bc"; // cancels any unfinished escape sequence, then resets the emulator

/**
 * Connects an emulator to a persistent terminal, and reconnects whenever the connection breaks.
 *
 * A connection starts with connect, and accepts input once the "replayed" mark arrives. When it ends, onEnd calls
 * either stop, which waits for the user, or retryLater, which connects again. Each of the three first calls disconnect,
 * so there's at most one connection or one pending retry at a time.
 */
function keepConnected(terminal: Terminal, instance: string, number: number, onState: Handlers["onState"]) {
  let process: Process | undefined; // the current connection, if any
  let mark = ""; // that connection's latest mark, or empty during the replay
  let retryTimer: ReturnType<typeof setTimeout> | undefined; // set while a retry is pending
  let failures = 0; // retries since the last complete replay; each doubles the delay

  const disconnect = () => {
    clearTimeout(retryTimer);
    process?.close();
    process = undefined;
    retryTimer = undefined;
    mark = "";
  };

  // Disconnects without retrying, and reports the final state.
  const stop = (state: ShellState) => {
    disconnect();

    // Undo what a full-screen program may have left behind.
    if (terminal.buffer.active.type === "alternate") terminal.write(leaveAlternateScreen);
    terminal.write(`${resetStyleAndShowCursor}\r\n`);
    onState(state);
  };

  const retryLater = () => {
    disconnect();

    const delay = Math.min(firstRetryMs * 2 ** failures, maxRetryMs);
    failures++;
    retryTimer = setTimeout(connect, delay);
    onState("lost");
  };

  const onEnd = (end: End) => {
    const state = finalState(mark, end);
    if (state) stop(state);
    else retryLater();
  };

  const connect = () => {
    disconnect();

    // Keep the old screen visible until the replay starts.
    let isFirstOutput = true;
    const onOutput = (bytes: Uint8Array, done: () => void) => {
      if (isFirstOutput) terminal.write(resetTerminal);
      isFirstOutput = false;
      terminal.write(bytes, done);
    };

    // The emulator parses output asynchronously. The callback of an empty write runs after all earlier output,
    // including the marks, has been parsed. By then, a newer connection may have replaced this one.
    const onEndAfterOutput = (end: End) => {
      terminal.write("", () => {
        if (process === opened) onEnd(end);
      });
    };

    const request = { command: loginShell, env, size: sizeOf(terminal) };
    const opened: Process = openTerminal(instance, number, request, { onOutput, onEnd: onEndAfterOutput });
    process = opened;
  };

  // Record each mark. Returning true tells xterm.js that the sequence was handled.
  terminal.parser.registerOscHandler(markCommand, (text) => {
    if (!process) return true;

    mark = text;
    if (text === "replayed") {
      failures = 0;
      process.resize(sizeOf(terminal));
      onState("open");

      // A full-screen program, such as an editor, would take the text for its own commands.
      const suggested = terminal.buffer.active.type === "normal" && takeSuggestedInput(instance);
      if (suggested) process.write(new TextEncoder().encode(suggested));
    }
    return true;
  });
  terminal.onResize(() => process?.resize(sizeOf(terminal)));

  const retryNow = () => {
    if (retryTimer !== undefined) connect();
  };
  addEventListener("online", retryNow);

  return {
    connect,
    write(bytes: Uint8Array) {
      // Ignore input until the replay is complete. The replayed output can contain old terminal queries, which the
      // emulator answers again, and those answers must not reach the shell.
      if (mark === "replayed") process?.write(bytes);
    },
    end() {
      disconnect();

      // Opening the terminal without a command ends its shell. If that fails, reattach to it.
      const onClosed = (end: End) => {
        if ("problem" in end) connect();
        else stop({ ended: "Shell closed." });
      };
      process = openTerminal(instance, number, { command: [] }, { onOutput: (_, done) => done(), onEnd: onClosed });
    },
    close() {
      removeEventListener("online", retryNow);
      disconnect();
    },
  };
}

/**
 * Returns the state to stay in after a connection has ended, or undefined if it's worth reconnecting. lastMark is the
 * connection's last mark, and end holds either a problem with the connection or the exit code of its process.
 */
function finalState(lastMark: string, end: End): ShellState | undefined {
  // If the container said why the connection ended, that takes precedence.
  if (lastMark === "moved") return "moved";
  if (lastMark.startsWith("ended;")) {
    const exitCode = Number(lastMark.slice("ended;".length));
    return { ended: `Shell exited with code ${exitCode}.` };
  }

  if ("problem" in end && !end.isTemporary) return { ended: sentence(end.problem) };

  // The process's own output already shows why it failed.
  const failedDuringReplay = "code" in end && end.code !== 0 && !lastMark;
  return failedDuringReplay ? { ended: "Couldn't open the terminal." } : undefined;
}

const sentence = (message: string) => `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;

/** Calls onChange when the system or the user switches between light and dark. Returns a function that unsubscribes. */
function followTheme(onChange: () => void): () => void {
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  const themeObserver = new MutationObserver(onChange);
  scheme.addEventListener("change", onChange);
  themeObserver.observe(document.documentElement, { attributes: true });

  return () => {
    scheme.removeEventListener("change", onChange);
    themeObserver.disconnect();
  };
}

const sizeOf = ({ cols, rows }: Terminal) => ({ columns: cols, rows });

/** Opens the terminal in box and resizes it along with box. Returns a function that stops the resizing. */
function fitInto(box: HTMLElement, terminal: Terminal): () => void {
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(box);
  fit.fit();

  const resizes = new ResizeObserver(() => {
    if (box.clientWidth) fit.fit(); // the terminal has no size while another tab is shown
  });
  resizes.observe(box);
  return () => resizes.disconnect();
}

/** Copies the selected text on Ctrl+C, and reports whether it did. Without a selection, the program gets the key. */
function copySelection(terminal: Terminal, event: KeyboardEvent): boolean {
  const isCtrlC = event.type === "keydown" && event.ctrlKey && event.key.toLowerCase() === "c";
  if (!isCtrlC || !terminal.hasSelection()) return false;

  // xterm.js handles the copy event by supplying its selection. Unlike the Clipboard API, this works without TLS.
  document.execCommand("copy");
  terminal.clearSelection();
  event.preventDefault();
  return true;
}

/** Returns a terminal theme that matches the page's colors. */
function themeOf(box: HTMLElement): ITheme {
  const { color, backgroundColor } = getComputedStyle(box);
  const common = { foreground: color, background: backgroundColor, cursor: color };

  // A dark page has light text, so the red channel of the text color tells which theme is on.
  const textRed = Number(color.match(/[\d.]+/)?.[0]);
  const isDark = textRed > 127;
  if (isDark) return { ...common, selectionBackground: "#3a4a63" };

  return {
    ...common,
    selectionBackground: "#b9d4f5",
    yellow: "#8a5300",
    brightYellow: "#8a5300",
    white: "#5b6472",
    brightWhite: "#1a1f28",
    green: "#14743a",
    brightGreen: "#14743a",
    cyan: "#006a75",
    brightCyan: "#006a75",
  };
}
