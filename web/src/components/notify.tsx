// A prompt to turn on browser notifications. Place it at the end of a sentence about work the user is waiting for.
import { askForNotifications, permission } from "../notifications";

const answers = {
  granted: "Notifications are on while berth is open in a tab.",
  denied: "Notifications are blocked in this browser.",
  unavailable: "Watch this tab's title for status updates.",
};

/** A button that asks for permission to show notifications. Once the user has answered, it shows the outcome. */
export function NotifyMe({ text = "Notify me when it finishes" }: { text?: string }) {
  const answer = permission();
  if (answer !== "default") return <small>{answers[answer]}</small>;

  return (
    <button type="button" class="link" onClick={askForNotifications}>
      {text}
    </button>
  );
}
