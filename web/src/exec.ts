// Runs a process in a container over a WebSocket. Each binary message is a frame: a channel byte followed by the
// content. The operation "exec-in-instance" in the OpenAPI document describes the protocol.
//
// Each channel has flow control: a sender may have at most a window of bytes that the receiver hasn't acknowledged.
//
// A persistent terminal is a shell in the container that outlives the connection, as in tmux.

export interface Size {
  columns: number;
  rows: number;
}

export interface Spec {
  command: string[];
  env?: { name: string; value: string }[];
  terminal?: boolean;
  size?: Size;
}

export interface Handlers {
  /** Receives output. Call done once it's displayed, because the server pauses after 512 KiB without that call. */
  onOutput: (bytes: Uint8Array, done: () => void) => void;
  /** Called once, with the exit code or with a message that explains why there is none. */
  onEnd: (end: End) => void;
}

/** How a process ended. isTemporary means a retry may succeed: the connection broke, or a server is restarting. */
export type End = { code: number } | { problem: string; isTemporary?: boolean };

export interface Process {
  write: (bytes: Uint8Array) => void;
  resize: (size: Size) => void;
  /** Closes the connection. This ends the process, unless it runs in a persistent terminal. */
  close: () => void;
}

const channel = { stdin: 0, stdout: 1, stderr: 2, resize: 3, ended: 5, acknowledgement: 6 };

/** The most bytes that can be in flight on a channel without being acknowledged. */
const windowSize = 512 * 1024;
/** The most bytes of input to send in one frame. */
const frameSize = 32 * 1024;

/**
 * Attaches to one of the user's persistent terminals in an instance's container. The command starts only if no
 * terminal has this number yet. An empty command ends the terminal.
 */
export function openTerminal(instance: string, terminal: number, spec: Spec, handlers: Handlers): Process {
  const path = `/berth/v1/instances/${encodeURIComponent(instance)}/exec?terminal=${terminal}`;
  const address = new URL(path, location.href);
  address.protocol = address.protocol.replace("http", "ws");

  return runOver(new WebSocket(address), spec, handlers);
}

/** Runs the protocol over a WebSocket that hasn't opened yet. */
export function runOver(socket: WebSocket, spec: Spec, { onOutput, onEnd }: Handlers): Process {
  socket.binaryType = "arraybuffer";

  const send = (kind: number, content: Uint8Array) => {
    if (socket.readyState !== WebSocket.OPEN) return;

    const frame = new Uint8Array(content.length + 1);
    frame[0] = kind;
    frame.set(content, 1);
    socket.send(frame);
  };

  const input = inputQueue((bytes) => send(channel.stdin, bytes));
  const acknowledge = acknowledger((content) => send(channel.acknowledgement, content));

  let ended = false;
  const end = (result: End) => {
    if (!ended) onEnd(result);
    ended = true;
  };

  let unread = 0; // bytes of output that the caller hasn't displayed yet
  const receiveOutput = (kind: number, content: Uint8Array) => {
    unread += content.length;
    if (unread > 2 * windowSize) {
      // The server ignored flow control: this is more than the windows of stdout and stderr together allow.
      end({ problem: "Disconnected: too much output to display" });
      socket.close();
      return;
    }

    onOutput(content, () => {
      unread -= content.length;
      acknowledge(kind, content.length);
    });
  };

  socket.onopen = () => {
    socket.send(JSON.stringify(spec));
    input.grant(windowSize);
  };

  socket.onmessage = ({ data }) => {
    const frame = new Uint8Array(data);
    const kind = frame[0];
    const content = frame.subarray(1);

    switch (kind) {
      case channel.stdout:
      case channel.stderr:
        receiveOutput(kind, content);
        break;
      case channel.acknowledgement:
        // Byte 0 is this frame's channel, and byte 1 is the channel being acknowledged. The byte count follows.
        input.grant(new DataView(data).getUint32(2));
        break;
      case channel.ended:
        end(parseEnd(content));
        break;
    }
  };

  socket.onclose = () => end({ problem: "Lost connection to the instance", isTemporary: true });

  return {
    write: input.add,
    resize: (size) => send(channel.resize, encode(size)),
    close: () => {
      ended = true; // the caller closed the connection, so don't call onEnd
      socket.close();
    },
  };
}

const encode = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));

function parseEnd(content: Uint8Array): End {
  const { code, error } = JSON.parse(new TextDecoder().decode(content));
  if (!error) return { code };
  if (error.code === "unavailable") return { problem: error.message, isTemporary: true };
  return { problem: error.message };
}

/** Buffers input until the server is ready for it. Calling grant allows that many more bytes to be sent. */
function inputQueue(send: (bytes: Uint8Array) => void) {
  const waiting: Uint8Array[] = [];
  let credit = 0; // bytes that can be sent now

  const flush = () => {
    while (credit > 0 && waiting.length) {
      const chunk = waiting.shift()!;
      const part = chunk.subarray(0, Math.min(frameSize, credit));
      if (part.length < chunk.length) waiting.unshift(chunk.subarray(part.length));

      credit -= part.length;
      send(part);
    }
  };

  return {
    add(bytes: Uint8Array) {
      if (bytes.length) waiting.push(bytes);
      flush();
    },
    grant(bytes: number) {
      credit += bytes;
      flush();
    },
  };
}

/**
 * Returns a function to call whenever output has been displayed. It counts the bytes of each channel, and sends an
 * acknowledgement each time they add up to a quarter of the window.
 */
function acknowledger(send: (content: Uint8Array) => void) {
  const counts = new Map<number, number>();

  return (kind: number, length: number) => {
    const count = (counts.get(kind) ?? 0) + length;
    if (count < windowSize / 4) {
      counts.set(kind, count);
      return;
    }
    counts.set(kind, 0);

    // An acknowledgement is the channel byte followed by a 32-bit byte count.
    const content = new Uint8Array(5);
    content[0] = kind;
    new DataView(content.buffer).setUint32(1, count);
    send(content);
  };
}
