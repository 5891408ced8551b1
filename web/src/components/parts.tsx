// The parts from which screens are made: the head, sections, people, states and small curves.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { isStale } from "../live";
import { colour, initials, isMe } from "../people";
import type { Resource } from "../resource";
import { href } from "../router";
import { copyText, Failure } from "./basics";

/** The initials of a user on the colour of the user. */
export function Avatar({ user, large }: { user: string; large?: boolean }) {
  return (
    <span class={large ? "who large" : "who"} style={{ "--c": colour(user) }} data-short={initials(user)} title={user} aria-hidden="true" />
  );
}

/** The initials and the name of a user. */
export function Person({ user }: { user: string }) {
  return (
    <span class="person" title={user}>
      <Avatar user={user} />
      {isMe(user) ? <b>{user}</b> : <span>{user}</span>}
    </span>
  );
}

const states = {
  running: ["good", <circle cx="6" cy="6" r="4.5" fill="currentColor" stroke="none" />],
  idle: ["warn", <circle cx="6" cy="6" r="4" />],
  waiting: ["soft", <circle cx="6" cy="6" r="4" stroke-dasharray="2.4 1.8" />],
  failed: ["bad", <path d="M2.5 2.5l7 7M9.5 2.5l-7 7" stroke-linecap="round" />],
  done: ["soft", <path d="M2 6.5l2.8 2.8L10 3.2" stroke-linecap="round" stroke-linejoin="round" />],
  stopped: ["soft", <rect x="2.5" y="2.5" width="7" height="7" rx="1.5" fill="currentColor" stroke="none" />],
} as const;

export type StateKind = keyof typeof states;

/** A state as a shape and a word, so that the colour is never the only sign. With a label, only screen readers get the word. */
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

/** How a host, a GPU or a request is doing. */
export type Tone = "good" | "busy" | "warn" | "bad" | "off";

const toneStates = { good: "running", busy: "stopped", warn: "idle", bad: "failed", off: "stopped" } as const;

/** The state of something that isn't a run. */
export const Badge = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => <State kind={toneStates[tone]}>{children}</State>;

interface SegmentsProps<T> {
  label: string;
  options: readonly (readonly [value: T, text: ComponentChildren])[];
  value: T;
  onChange: (value: T) => void;
}

/** A choice of one of a few values. */
export function Segments<T extends string | number>({ label, options, value, onChange }: SegmentsProps<T>) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {options.map(([option, text]) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {text}
        </button>
      ))}
    </div>
  );
}

interface CurveProps {
  /** From 0 to 1. */
  values: number[];
  width?: number;
  height?: number;
  colour?: string;
  fill?: string;
  weight?: number;
}

/** A small curve without axes. */
export function Curve({ values, width = 120, height = 24, colour = "currentColor", fill, weight = 1.5 }: CurveProps) {
  const shown = values.length === 1 ? [values[0], values[0]] : values;
  const y = (value: number) => height - 1 - Math.min(1, Math.max(0, value || 0)) * (height - 2);
  const points = shown.map((value, at) => `${((at / (shown.length - 1)) * width).toFixed(1)},${y(value).toFixed(1)}`).join(" ");
  return (
    <svg viewBox={`0 0 ${width} ${height}`} width={width} height={height} preserveAspectRatio="none" aria-hidden="true">
      {fill && points && <polygon points={`0,${height} ${points} ${width},${height}`} fill={fill} />}
      <polyline
        points={points}
        fill="none"
        stroke={colour}
        stroke-width={weight}
        stroke-linejoin="round"
        vector-effect="non-scaling-stroke"
      />
    </svg>
  );
}

interface HeadProps {
  title: ComponentChildren;
  /** The text and the path of the list to which the screen belongs. */
  crumb?: readonly [text: string, to: string];
  state?: ComponentChildren;
  sentence?: ComponentChildren;
  /** Buttons. */
  children?: ComponentChildren;
}

/** The beginning of a screen. The title of an object is also the title of the browser's tab. */
export function Head({ title, crumb, state, sentence, children }: HeadProps) {
  useEffect(() => {
    if (crumb && typeof title === "string") document.title = `${title} · berth`;
  }, [title]);
  return (
    <>
      {crumb && (
        <p class="crumb">
          <a href={href(crumb[1])}>{crumb[0]}</a>
        </p>
      )}
      <div class="head">
        <h1>{title}</h1>
        {state}
        <div class="end">{children}</div>
        {sentence && <p class="lede">{sentence}</p>}
      </div>
    </>
  );
}

interface SectionProps {
  title: ComponentChildren;
  note?: ComponentChildren;
  /** Controls at the right end of the title. */
  end?: ComponentChildren;
  class?: string;
  children?: ComponentChildren;
}

/** A part of a screen with a title. */
export function Section({ title, note, end, class: name, children }: SectionProps) {
  return (
    <section class={name}>
      <header>
        <h2>{title}</h2>
        {note && <small>{note}</small>}
        {end && <div class="end">{end}</div>}
      </header>
      {children}
    </section>
  );
}

/** The place of a text that is still being read. Sizes are in pixels. */
export function Skeleton({ width, height }: { width: number | string; height?: number | string }) {
  const length = (value?: number | string) => (typeof value === "number" ? `${value}px` : value);
  return <i class="bone" role="img" aria-label="Loading" style={{ width: length(width), height: length(height) }} />;
}

/** A command on one line, with a button that copies the command. */
export function CopyLine({ text }: { text: string }) {
  const isCopied = useSignal(false);
  const copy = async () => {
    await copyText(text);
    isCopied.value = true;
    setTimeout(() => (isCopied.value = false), 1500);
  };
  return (
    <div class="copyline">
      <code title={text}>{text}</code>
      <button type="button" class="small" onClick={copy}>
        {isCopied.value ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

/** Says why data couldn't be read. While the frame reports a lost connection, old data needs no second message. */
export function Problem({ of }: { of: Resource<unknown> }) {
  if (!of.error.value || (isStale.value && of.value.value !== undefined)) return null;
  return (
    <div class="problem">
      <Failure error={of.error.value} />
      <button type="button" class="small" onClick={of.refresh}>
        Try again
      </button>
    </div>
  );
}
