// Page-wide notices about the connection and the session.
import { Dialog } from "../components/controls";
import { when } from "../format";
import { isStale, staleSince } from "../live";
import { session, signOut } from "../session";

/** Warns that the connection to the server is lost, so the page may be out of date. */
export function StaleNotice() {
  if (!isStale.value) return null;

  return (
    <p class="notice" role="status">
      <b>Disconnected from berth since {when(staleSince.value)}.</b> Runs aren't affected, but this page may be out of
      date. Reconnecting…
    </p>
  );
}

/**
 * Warns that a sign-in link from "berth ui" was refused while another session is still active. Otherwise, the person
 * who opened the link could work under someone else's account without noticing.
 */
export function RefusedCode() {
  const { user, problem } = session.value!;
  if (!problem) return null;

  const stay = () => {
    session.value = { ...session.value!, problem: undefined };
  };

  return (
    <Dialog title={`Already signed in as ${user}`} onClose={stay}>
      <div class="content">
        <p class="reason">{problem}</p>
        <footer>
          <button type="button" onClick={stay}>
            Continue as {user}
          </button>
          <button type="button" class="primary" onClick={signOut}>
            Sign out
          </button>
        </footer>
      </div>
    </Dialog>
  );
}
