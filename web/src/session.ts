// The user who is signed in. The cookie of the session is invisible to scripts.
import { effect, signal } from "@preact/signals";
import { withAdvice } from "./format";

interface Session {
  user: string; // empty: nobody is signed in
  role: "cluster_admin" | "member" | "";
  workspace: string; // id of the only workspace that the user may see; empty: all workspaces of the user
  read_only: boolean;
  expires_at?: string;
  provider: string; // host of the identity provider; empty: users sign in with an API key only
  problem?: string; // why an earlier session has ended, or why a one-time code has signed nobody in
  is_demo?: boolean; // all people and hosts are made up
}

const path = "/ui/session";

/** The session; undefined until the server has answered for the first time. */
export const session = signal<Session | undefined>();

const signedOut: Session = { user: "", role: "", workspace: "", read_only: false, provider: "" };

/** Reads the session. A one-time code in the address, as "berth ui" prints, signs the user in. */
export async function loadSession() {
  const code = codeInAddress();
  if (code) {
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

/** Browsers don't load the page again when a pasted address differs only in the code. */
export const loadPastedCode = () => void (codeInAddress() && loadSession());

async function readSession(): Promise<Session | undefined> {
  const response = await fetch(path).catch(() => undefined);
  return response?.ok ? response.json() : undefined;
}

/** Says whether the server answers in time. If another tab has signed in as another user, this tab follows. */
export async function isServerAnswering(timeoutMs: number): Promise<boolean> {
  const before = session.value;
  const response = await fetch(path, { signal: AbortSignal.timeout(timeoutMs) }).catch(() => undefined);
  const current: Session | undefined = response?.ok ? await response.json().catch(() => undefined) : undefined;
  if (current?.user && current.user !== before?.user && session.value === before) session.value = current;
  return !!response;
}

/** Signs in with an API key or a one-time code. Returns why the server has refused, or undefined. */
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
 * Continues to the page of an instance. At the address /ui/open, the server sends the sign-in to browsers
 * without a session, and leads browsers with a session to the page.
 */
function continueToWebApp() {
  const query = new URLSearchParams(location.search);
  if (location.pathname !== "/ui/open" || query.get("again") === "page") return;
  query.set("again", "page"); // prevents a loop if the server refuses the session
  location.replace(`${location.pathname}?${query}`);
}

export async function signOut() {
  const response = await fetch(path, { method: "DELETE" }).catch(() => undefined);
  const problem = response?.ok ? undefined : "Sign-out didn't finish. On a shared computer, clear the browser's cookies.";
  session.value = { ...signedOut, provider: session.value?.provider ?? "", problem };
  new BroadcastChannel(signOuts).postMessage(null);
}

/** The channel that tells every tab, including this one, about a sign-out. */
const signOuts = "sign-out";

/**
 * Keeps what a tab has stored, such as a form with a token in it, from reaching the next user. An expired session
 * keeps it, so the same user can sign in again and continue.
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

/**
 * Shows the sign-in instead of the screen, which stays in the address: after the sign-in, the user is back
 * at the same place.
 */
export function sessionEnded(problem = "") {
  const old = session.value;
  if (old?.user) session.value = { ...signedOut, provider: old.provider, problem: problem || "Your session expired. Sign in again." };
}
