// Small badges for people and states.
import type { ComponentChildren } from "preact";
import { color, initials, isMe } from "../people";

/** A user's initials on their color. */
export function Avatar({ user, large }: { user: string; large?: boolean }) {
  return (
    <span
      class={large ? "who large" : "who"}
      style={{ "--c": color(user) }}
      data-short={initials(user)}
      title={user}
      aria-hidden="true"
    />
  );
}

/** A user's avatar and name. The signed-in user's name is bold. */
export function Person({ user }: { user: string }) {
  return (
    <span class="person" title={user}>
      <Avatar user={user} />
      {isMe(user) ? <b>{user}</b> : <span>{user}</span>}
    </span>
  );
}

/** The CSS class and icon of each state. */
const states = {
  running: ["good", <circle cx="6" cy="6" r="4.5" fill="currentColor" stroke="none" />],
  idle: ["warn", <circle cx="6" cy="6" r="4" />],
  waiting: ["soft", <circle cx="6" cy="6" r="4" stroke-dasharray="2.4 1.8" />],
  sleeping: ["soft", <path d="M5 1.2A4.9 4.9 0 1 0 10.8 7 4.3 4.3 0 0 1 5 1.2z" fill="currentColor" stroke="none" />],
  failed: ["bad", <path d="M2.5 2.5l7 7M9.5 2.5l-7 7" stroke-linecap="round" />],
  done: ["soft", <path d="M2 6.5l2.8 2.8L10 3.2" stroke-linecap="round" stroke-linejoin="round" />],
  stopped: ["soft", <rect x="2.5" y="2.5" width="7" height="7" rx="1.5" fill="currentColor" stroke="none" />],
} as const;

export type StateKind = keyof typeof states;

/**
 * Shows a state as an icon and a word, so that color is never the only cue. If label is set, only the icon is
 * visible, and the label is its tooltip and its name for screen readers.
 */
export function State({ kind, label, children }: { kind: StateKind; label?: string; children?: ComponentChildren }) {
  const [tone, shape] = states[kind];
  return (
    <span class={`state ${tone}`} title={label} role={label ? "img" : undefined} aria-label={label}>
      <svg viewBox="0 0 12 12" fill="none" stroke="currentColor" stroke-width="1.9" aria-hidden="true">
        {shape}
      </svg>
      {label ? null : (children ?? kind)}
    </span>
  );
}

/** The condition of a node, GPU or request. */
export type Tone = "good" | "busy" | "warn" | "bad" | "off";

const toneStates = { good: "running", busy: "stopped", warn: "idle", bad: "failed", off: "stopped" } as const;

/** Shows the condition of a node, GPU or request, using the same icons as State. */
export const Badge = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <State kind={toneStates[tone]}>{children}</State>
);
