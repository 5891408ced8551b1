// Tracks who is signed in. Scripts can't read the session cookie, so the page asks the server.
import { effect, signal } from "@preact/signals";
import { withAdvice } from "./format";

interface Session {
  /** The signed-in user, or empty if nobody is signed in. */
  user: string;
  role: "cluster_admin" | "member" | "";
  /** The ID of the only workspace that the session can see, or empty if it can see all of the user's workspaces. */
  workspace: string;
  read_only: boolean;
  expires_at?: string;
  /** The identity provider's hostname, or empty if users can only sign in with an API key. */
  provider: string;
  /** Why the previous session ended, or why a one-time code was refused. */
  problem?: string;
  /** Whether this is the demo, in which all people and nodes are made up. */
  is_demo?: boolean;
}

const path = "/ui/session";

/** The name of the channel that tells every tab, including this one, about a sign-out. */
const signOuts = "sign-out";

/** The current session, or undefined until the server first responds. */
export const session = signal<Session | undefined>();

const signedOut: Session = { user: "", role: "", workspace: "", read_only: false, provider: "" };

/** Loads the session. If the URL contains a one-time code from "berth ui", it signs in with that code. */
export async function loadSession() {
  const code = codeInAddress();
  if (code) {
    // Remove the code from the address bar.
    history.replaceState(history.state, "", location.pathname + location.search);
    const problem = await signIn({ code });
    if (!problem) return;

    session.value = { ...signedOut, ...(await readSession()), problem };
    return;
  }

  session.value = (await readSession()) ?? { ...signedOut, problem: "Can't reach the server. Reload to try again." };
  if (session.value.user) continueToWebApp();
}

const codeInAddress = () => new URLSearchParams(location.hash.slice(1)).get("code");

/** Signs in with a code pasted into the address bar. Browsers don't reload when only the URL's fragment changes. */
export function loadPastedCode() {
  if (codeInAddress()) void loadSession();
}

async function readSession(): Promise<Session | undefined> {
  const response = await fetch(path).catch(() => undefined);
  return response?.ok ? response.json() : undefined;
}

/**
 * Reports whether the server responds in time. As a side effect, if another tab has signed in as someone else, this
 * tab switches to that user.
 */
export async function isServerAnswering(timeoutMs: number): Promise<boolean> {
  const before = session.value;
  const response = await fetch(path, { signal: AbortSignal.timeout(timeoutMs) }).catch(() => undefined);
  const current: Session | undefined = response?.ok ? await response.json().catch(() => undefined) : undefined;

  // Don't overwrite a session that this tab changed while the request was in flight.
  const userChanged = current?.user && current.user !== before?.user;
  if (userChanged && session.value === before) session.value = current;

  return !!response;
}

/** Signs in with an API key or a one-time code. Returns an error message, or undefined on success. */
export async function signIn(credential: { key: string } | { code: string }): Promise<string | undefined> {
  const response = await fetch(path, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(credential),
  }).catch(() => undefined);
  if (!response) return "Can't reach the server.";

  const body = await response.json().catch(() => ({}));
  if (!response.ok) return withAdvice({ ...body, message: body.detail }) || `Sign-in failed (HTTP ${response.status})`;

  session.value = body;
  continueToWebApp();
}

/**
 * Continues to the web app (such as JupyterLab) that the user was trying to open, if any. Links to web apps go
 * through /ui/open, where the server shows the sign-in screen to browsers without a session and redirects the others.
 * So once the user is signed in, it's enough to request that URL again.
 */
function continueToWebApp() {
  const query = new URLSearchParams(location.search);
  const isOpeningWebApp = location.pathname === "/ui/open";
  const hasAlreadyRetried = query.get("again") === "page";
  if (!isOpeningWebApp || hasAlreadyRetried) return;

  query.set("again", "page"); // marks the retry, which prevents a loop if the server refuses the session
  location.replace(`${location.pathname}?${query}`);
}

/** Ends the session, and tells the other tabs. */
export async function signOut() {
  const response = await fetch(path, { method: "DELETE" }).catch(() => undefined);
  const problem = response?.ok
    ? undefined
    : "Sign-out didn't finish. On a shared computer, clear the browser's cookies.";

  session.value = { ...signedOut, provider: session.value?.provider ?? "", problem };
  new BroadcastChannel(signOuts).postMessage(null);
}

/**
 * Clears the tab's storage on sign-out or when the user changes, so that the next user can't see something like a
 * form with a token in it. An expired session keeps its storage, so the same user can sign in again and continue.
 */
export function protectTabStorage() {
  new BroadcastChannel(signOuts).onmessage = () => {
    sessionStorage.clear();
    sessionEnded("You signed out in another tab.");
  };

  effect(() => {
    const user = session.value?.user;
    if (!user || user === sessionStorage.getItem("user")) return;

    sessionStorage.clear();
    sessionStorage.setItem("user", user);
  });
}

/** Shows the sign-in screen. The URL doesn't change, so signing in again brings the user back to the same place. */
export function sessionEnded(problem = "") {
  const previous = session.value;
  if (!previous?.user) return;

  session.value = {
    ...signedOut,
    provider: previous.provider,
    problem: problem || "Your session expired. Sign in again.",
  };
}
